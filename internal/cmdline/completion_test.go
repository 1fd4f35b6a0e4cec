package cmdline

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/urfave/cli/v2"
)

func completionApp(t *testing.T, complete Completer) *cli.App {
	globals := []cli.Flag{OutputFlag(), &cli.StringFlag{Name: "url"}}
	app := &cli.App{Name: "tool", Flags: globals, Commands: []*cli.Command{
		{Name: "hidden", Hidden: true},
		{
			Name: "remove", Aliases: []string{"rm"}, ArgsUsage: "APP|ID [SERVICE...]",
			Flags: []cli.Flag{
				&cli.StringFlag{Name: "node", Usage: "On `NODE`", Required: true},
				&cli.StringFlag{Name: "file", Usage: "Read `FILE`", Action: func(*cli.Context, string) error {
					t.Error("a flag action ran")
					return nil
				}},
			},
			Action: func(*cli.Context) error { t.Error("the command ran"); return nil },
		},
	}}
	SetCompleter(app, complete)
	return app
}

func TestCompletionNeverRunsCommand(t *testing.T) {
	for line, want := range map[string]string{
		"":                      "remove",
		"unknown ":              "",
		"rm ":                   "APP",
		"rm x":                  "",
		"rm --url .u ":          "APP.u",
		"rm --file f a b ":      "SERVICE",
		"rm --node ":            "NODE",
		"rm --node=N":           "--node=NODE",
		"rm --file ":            ":files",
		"rm -o j":               "json",
		"rm --node n a --":      "--node --file --output --url --help",
		"rm --node n -- a --no": "",
	} {
		app := completionApp(t, func(c *cli.Context, value Completion) []string {
			return []string{value.Placeholder + c.String("url"), "x$(reboot)", "x y", "x\x1b[2J", "--no"}
		})
		code, out, errOut := runApp(app, strings.Split(completeCommand+" "+line, " ")...)
		var got []string
		for candidate := range strings.Lines(out) {
			got = append(got, strings.Fields(candidate)[0])
		}
		if code != 0 || strings.Join(got, " ") != want || errOut != "" {
			t.Errorf("%q: exit %d, stdout %q, stderr %q; want %q", line, code, out, errOut, want)
		}
	}
}

func TestCompletionTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		app := completionApp(t, func(c *cli.Context, _ Completion) []string { <-c.Done(); return nil })
		start := time.Now()
		completions(t.Context(), app, []string{"rm", ""})
		if got := time.Since(start); got != 2*time.Second {
			t.Errorf("completion took %s, want 2s", got)
		}
	})
}
