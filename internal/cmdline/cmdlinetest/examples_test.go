package cmdlinetest

import (
	"reflect"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"
)

func TestFindInvocations(t *testing.T) {
	document := strings.Join([]string{
		"Run `tool show\n--all`, not `tool-agent run`.",
		"```sh",
		"sudo tool put 'a | b' $(tool id) \\",
		"  --force # it's a comment",
		"cat file | bin/tool load > out",
		"install bin/tool /usr/local/bin",
		"```",
		"```text",
		"tool output",
		"```",
	}, "\n")
	want := [][]string{{"show", "--all"}, {"put", "VALUE", "VALUE", "--force"}, {"load"}, {"id"}}
	if got := findInvocations(document, "tool"); !reflect.DeepEqual(got, want) {
		t.Errorf("findInvocations() = %q, want %q", got, want)
	}
}

func TestUsageErrorDetectsUnknownCommandsAndFlags(t *testing.T) {
	app := &cli.App{Name: "tool", Commands: []*cli.Command{{
		Name:   "show",
		Flags:  []cli.Flag{&cli.BoolFlag{Name: "all"}},
		Action: func(*cli.Context) error { t.Error("the command ran"); return nil },
	}}}
	for args, wantError := range map[string]bool{"show --all": false, "show --any": true, "list": true} {
		if got := usageError(app, strings.Fields(args)); (got != "") != wantError {
			t.Errorf("usageError(%q) = %q, want error: %v", args, got, wantError)
		}
	}
}
