package launcher

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"testing"
)

func TestExitDescriptionOmitsSecrets(t *testing.T) {
	var printed, copied bytes.Buffer
	slog.New(slog.NewTextHandler(&printed, nil)).Warn(`deploy of "web" failed`, "err", errors.New("PASSWORD=secret"))
	printed.WriteString("beckon-agent: invalid flag --proxy=http://user:p@ss/secret@proxy:3128\n")
	var c child
	c.tail.copy(&copied, strings.NewReader(printed.String()))

	want := `exit status 0, last output: level=WARN msg="deploy of \"web\" failed" | ` +
		"beckon-agent: invalid flag --proxy=http://***@proxy:3128"
	if got := c.describeExit(); got != want {
		t.Errorf("describeExit() = %q, want %q", got, want)
	}
	if copied.String() != printed.String() {
		t.Errorf("local output = %q, want %q", &copied, &printed)
	}
}
