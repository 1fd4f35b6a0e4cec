package api_test

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/beckon-fleet/beckon/api"
)

func TestSanitizeLogLine(t *testing.T) {
	const ellipsis = "…"
	long := strings.Repeat("x", api.MaxLogLineBytes+1)
	for in, want := range map[string]string{
		"plain\n":                         "plain",
		"from Windows\r\n":                "from Windows",
		"no newline":                      "no newline",
		"\n":                              "",
		"\xff\xfe nul \x00":               "\uFFFD nul \x00",
		long[:api.MaxLogLineBytes] + "\n": long[:api.MaxLogLineBytes],
		long:                              long[:api.MaxLogLineBytes-len(ellipsis)] + ellipsis,
		strings.Repeat("é", api.MaxLogLineBytes):  strings.Repeat("é", (api.MaxLogLineBytes-len(ellipsis))/2) + ellipsis,
		strings.Repeat("\xff", 5000):              "\uFFFD" + ellipsis,
		strings.Repeat("\xffa", 2000):             strings.Repeat("\uFFFDa", 499) + ellipsis,
		long[:api.MaxLogLineBytes-1] + "\xc3\xa9": long[:api.MaxLogLineBytes-len(ellipsis)] + ellipsis,
		long[:api.MaxLogLineBytes-1] + "\xe2\x82": long[:api.MaxLogLineBytes-len(ellipsis)] + ellipsis,
		"\x1b[31mred\x1b[0m and \u202e":           "\x1b[31mred\x1b[0m and \u202e",
	} {
		if got := api.SanitizeLogLine([]byte(in)); got != want || len(got) > api.MaxLogLineBytes || !utf8.ValidString(got) {
			t.Errorf("SanitizeLogLine(%.20q, %d bytes) = %.20q (%d bytes), want %.20q (%d bytes)",
				in, len(in), got, len(got), want, len(want))
		}
	}
}

func FuzzSanitizeLogLine(f *testing.F) {
	f.Add([]byte("plain\n"))
	f.Add(bytes.Repeat([]byte("\xffé"), 1000))
	f.Fuzz(func(t *testing.T, raw []byte) {
		if got := api.SanitizeLogLine(raw); len(got) > api.MaxLogLineBytes || !utf8.ValidString(got) {
			t.Errorf("SanitizeLogLine() returned %d bytes (%q), want valid UTF-8 within MaxLogLineBytes", len(got), got)
		}
	})
}

func TestAppLogsRequest(t *testing.T) {
	at := time.Date(2026, 12, 17, 9, 0, 0, 123456789, time.UTC)
	position := api.AppLogLine{InstanceID: "inst_1", LogLine: &api.LogLine{At: at}}.Position()
	ptr := func(n int) *int { return &n }
	for name, c := range map[string]struct {
		req       api.AppLogsRequest
		lines     *int // nil means all
		positions int
	}{
		"defaults":                      {api.AppLogsRequest{}, ptr(100), 0},
		"tail 7":                        {api.AppLogsRequest{Tail: "7"}, ptr(7), 0},
		"tail 0":                        {api.AppLogsRequest{Tail: "0"}, ptr(0), 0},
		"tail all":                      {api.AppLogsRequest{Tail: "all"}, nil, 0},
		"since":                         {api.AppLogsRequest{Since: at}, nil, 0},
		"since and tail":                {api.AppLogsRequest{Since: at, Tail: "7"}, ptr(7), 0},
		"one position":                  {api.AppLogsRequest{After: position}, nil, 1},
		"two positions":                 {api.AppLogsRequest{After: position + ",inst_2@2026-12-17T09:00:00Z"}, nil, 2},
		"Last-Event-ID":                 {api.AppLogsRequest{LastEventID: position}, nil, 1},
		"after overrides Last-Event-ID": {api.AppLogsRequest{After: position, LastEventID: "nonsense"}, nil, 1},
	} {
		if err := c.req.Validate(); err != nil {
			t.Errorf("%s: Validate() = %v, want nil", name, err)
		}
		lines, _ := c.req.TailLines()
		if (lines == nil) != (c.lines == nil) || lines != nil && *lines != *c.lines {
			t.Errorf("%s: TailLines() = %v, want %v", name, lines, c.lines)
		}
		positions, _ := c.req.Positions()
		if len(positions) != c.positions || c.positions > 0 && !positions["inst_1"].Equal(at) {
			t.Errorf("%s: Positions() = %v, want %d with inst_1 at %v", name, positions, c.positions, at)
		}
	}
	for field, req := range map[string]api.AppLogsRequest{
		"tail":  {Tail: "-1"},
		"after": {After: "inst_1"},
	} {
		if err := req.Validate(); !errors.Is(err, api.Invalid) || !strings.Contains(err.Error(), field) {
			t.Errorf("Validate() = %v, want an Invalid error naming %s", err, field)
		}
	}
}

func TestPostLogRequest(t *testing.T) {
	line := api.LogLine{At: time.Now(), Stream: "stdout", Line: "x"}
	for field, req := range map[string]api.PostLogRequest{
		"seq":         {},
		"instance_id": {Seq: 1, Lines: []api.LogLine{line}},
		"lines":       {Seq: 1, InstanceID: "inst_1", Lines: make([]api.LogLine, api.MaxLogLines+1)},
	} {
		if err := req.Validate(); !errors.Is(err, api.Invalid) || !strings.Contains(err.Error(), field) {
			t.Errorf("Validate() = %v, want an Invalid error naming %s", err, field)
		}
	}
}

func TestPrintable(t *testing.T) {
	for in, want := range map[string]string{
		"a\x1b[1;31mred\x1b[0m\r\nb\tc\x00d\u202eé": "ared\nb\tcdé",
		"\x1b]0;a title\x07text":                    "text",
		"\x1b]8;;http://x\x1b\\link\x1b]8;;\x1b\\":  "link",
		"\x1b[2J\x1b(B\x1bcgone":                    "(Bcgone",
		"\x1b]unterminated":                         "",
		"\x1b[":                                     "[",
	} {
		if got := api.Printable(in); got != want {
			t.Errorf("Printable(%q) = %q, want %q", in, got, want)
		}
	}
}
