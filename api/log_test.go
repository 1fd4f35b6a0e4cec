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

func TestLineOf(t *testing.T) {
	const mark = "…"
	long := strings.Repeat("x", api.MaxLine+1)
	for in, want := range map[string]string{
		"plain\n":                         "plain",
		"from Windows\r\n":                "from Windows",
		"no end":                          "no end",
		"\n":                              "",
		"\xff\xfe nul \x00":               "\uFFFD nul \x00",
		long[:api.MaxLine] + "\n":         long[:api.MaxLine],
		long:                              long[:api.MaxLine-len(mark)] + mark,
		strings.Repeat("é", api.MaxLine):  strings.Repeat("é", (api.MaxLine-len(mark))/2) + mark,
		strings.Repeat("\xff", 5000):      "\uFFFD" + mark,
		strings.Repeat("\xffa", 2000):     strings.Repeat("\uFFFDa", 499) + mark,
		long[:api.MaxLine-1] + "\xc3\xa9": long[:api.MaxLine-len(mark)] + mark,
		long[:api.MaxLine-1] + "\xe2\x82": long[:api.MaxLine-len(mark)] + mark,
		"\x1b[31mred\x1b[0m and \u202e":   "\x1b[31mred\x1b[0m and \u202e",
	} {
		if got := api.SanitizeLogLine([]byte(in)); got != want || len(got) > api.MaxLine || !utf8.ValidString(got) {
			t.Errorf("%.20q of %d bytes became %.20q of %d, want %.20q of %d", in, len(in), got, len(got), want, len(want))
		}
	}
}

func FuzzLineOf(f *testing.F) {
	f.Add([]byte("plain\n"))
	f.Add(bytes.Repeat([]byte("\xffé"), 1000))
	f.Fuzz(func(t *testing.T, raw []byte) {
		if got := api.SanitizeLogLine(raw); len(got) > api.MaxLine || !utf8.ValidString(got) {
			t.Errorf("%d bytes: %q", len(got), got)
		}
	})
}

// What is asked for of the past, and from where.
func TestAppLogsRequest(t *testing.T) {
	at := time.Date(2026, 12, 17, 9, 0, 0, 123456789, time.UTC)
	place := api.AppLogLine{DeploymentID: "dep_1", LogLine: &api.LogLine{At: at}}.Position()
	number := func(n int) *int { return &n }
	for name, c := range map[string]struct {
		req    api.AppLogsRequest
		lines  *int // nil is all
		places int
	}{
		"nothing said":         {api.AppLogsRequest{}, number(100), 0},
		"a number":             {api.AppLogsRequest{Tail: "7"}, number(7), 0},
		"none":                 {api.AppLogsRequest{Tail: "0"}, number(0), 0},
		"all":                  {api.AppLogsRequest{Tail: "all"}, nil, 0},
		"all since":            {api.AppLogsRequest{Since: at}, nil, 0},
		"some since":           {api.AppLogsRequest{Since: at, Tail: "7"}, number(7), 0},
		"all after":            {api.AppLogsRequest{After: place}, nil, 1},
		"after several":        {api.AppLogsRequest{After: place + ",dep_2@2026-12-17T09:00:00Z"}, nil, 2},
		"a stream taken up":    {api.AppLogsRequest{LastEventID: place}, nil, 1},
		"after counts, if two": {api.AppLogsRequest{After: place, LastEventID: "nonsense"}, nil, 1},
	} {
		if err := c.req.Validate(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		lines, _ := c.req.TailLines()
		if (lines == nil) != (c.lines == nil) || lines != nil && *lines != *c.lines {
			t.Errorf("%s: %v lines, want %v", name, lines, c.lines)
		}
		places, _ := c.req.Positions()
		if len(places) != c.places || c.places > 0 && !places["dep_1"].Equal(at) {
			t.Errorf("%s: places %v", name, places)
		}
	}
	for member, req := range map[string]api.AppLogsRequest{
		"tail":  {Tail: "-1"},
		"after": {After: "dep_1"},
	} {
		if err := req.Validate(); !errors.Is(err, api.Invalid) || !strings.Contains(err.Error(), member) {
			t.Errorf("a bad %s is %v", member, err)
		}
	}
}

func TestPostLogRequest(t *testing.T) {
	line := api.LogLine{At: time.Now(), Stream: "stdout", Line: "x"}
	for member, req := range map[string]api.PostLogRequest{
		"n counts":      {},
		"deployment_id": {Seq: 1, Lines: []api.LogLine{line}},
		"lines":         {Seq: 1, DeploymentID: "dep_1", Lines: make([]api.LogLine, api.MaxLines+1)},
	} {
		if err := req.Validate(); !errors.Is(err, api.Invalid) || !strings.Contains(err.Error(), member) {
			t.Errorf("a bad %s is %v", member, err)
		}
	}
}

func TestPrintable(t *testing.T) {
	for in, want := range map[string]string{
		"a\x1b[1;31mred\x1b[0m\r\nb\tc\x00d\u202eé": "ared\nb\tcdé",
		"\x1b]0;a title\x07text":                    "text",
		"\x1b]8;;http://x\x1b\\link\x1b]8;;\x1b\\":  "link",
		"\x1b[2J\x1b(B\x1bcgone":                    "(Bcgone",
		"\x1b]never ended":                          "",
		"\x1b[":                                     "[",
	} {
		if got := api.Printable(in); got != want {
			t.Errorf("%q became %q, want %q", in, got, want)
		}
	}
}
