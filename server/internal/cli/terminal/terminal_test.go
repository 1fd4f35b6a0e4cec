package terminal

import (
	"io"
	"strings"
	"testing"
)

func TestColoredTableIsAligned(t *testing.T) {
	rows := [][]string{{"failed", "running", "a"}, {"é", "running (unhealthy)", "b"}, {"x", "stopped", "c"}}
	table := NewTable(Style{color: true}, []string{"APP", "STATUS", "NOTE"}, rows)
	for i, want := range []string{
		"failed  \x1b[32mrunning\x1b[0m              a",
		"é       \x1b[31mrunning (unhealthy)\x1b[0m  b",
		"x       stopped              c",
	} {
		if got := table.Row(rows[i]); got != want {
			t.Errorf("Row(%q) = %q, want %q", rows[i], got, want)
		}
	}
}

func TestOverwriteResetsColorOfClippedText(t *testing.T) {
	if got, want := Overwrite("a\x1b[31mbcd\x1b[0me", 2), "a\x1b[31mb\x1b[0m\x1b"; !strings.Contains(got, want) {
		t.Errorf("Overwrite() = %q, want it to contain %q", got, want)
	}
}

func TestBarStaysBelowMessagesUntilClosed(t *testing.T) {
	var out strings.Builder
	bar := &Bar{w: &out}
	r := bar.Track(strings.NewReader("1234"), 4, func(int64) string { return "a\x1b[2J\nb" })
	r.Read(make([]byte, 1))
	bar.Println(&out, "message")
	r.Close()
	io.ReadAll(r)
	line := Overwrite("[#####---------------]  25% a b", 80)
	if want := line + eraseLine + "message\n" + line + eraseLine; out.String() != want {
		t.Errorf("output = %q, want %q", out.String(), want)
	}
}
