package apiclient

import (
	"io"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/server/internal/cli/contexts"
	urfave "github.com/urfave/cli/v2"
)

func TestResolvePrecedence(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	err := contexts.Update(func(c *contexts.Config) error {
		c.Current = "a"
		c.Contexts["a"] = contexts.Context{URL: "https://a", Token: "saved-a", CASHA256: "pin-a"}
		c.Contexts["b"] = contexts.Context{URL: "https://b", Token: "saved-b"}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	const a, b = "https://a saved-a pin-a", "https://b saved-b"
	for _, test := range []struct{ env, flags, want string }{
		{"", "", a},
		{"CONTEXT=b", "", b},
		{"CONTEXT=a URL=https://x TOKEN=t CA_SHA256=p", "--context b", b},
		{"", "--token t", "https://a t pin-a"},
		{"URL=https://x TOKEN=t CA_SHA256=p", "", "https://x t p"},
		{"CONTEXT=a URL=https://x TOKEN=t", "--url https://y --token u", "https://y u"},
		{"TOKEN=t", "", defaultURL + " t"},

		// A pin in the environment overrides the saved one.
		{"CA_SHA256=p", "", "https://a saved-a p"},
		{"CA_SHA256=p", "--context b", b + " p"},
		{"URL=https://a/ CA_SHA256=p", "", "https://a saved-a p"},

		// A saved token is used only with the URL that it was saved for.
		{"URL=https://x", "", "https://x"},
		{"", "--url http://a", "http://a"},
		{"", "--url https://a:1", "https://a:1"},
		{"CONTEXT=b", "--url https://x", "https://x"},

		{"", "--context a --url https://x", "error"},
		{"CONTEXT=a URL=https://x", "", "error"},
		{"CONTEXT=a TOKEN=t", "", "error"},
		{"CONTEXT=missing", "", "error"},
	} {
		for pair := range strings.FieldsSeq("CONTEXT URL TOKEN CA_SHA256 " + test.env) {
			name, value, _ := strings.Cut(pair, "=")
			t.Setenv("BECKON_"+name, value)
		}
		var got string
		app := &urfave.App{Name: "test", Flags: Flags(), Action: func(c *urfave.Context) error {
			got = "error"
			target, err := Resolve(c)
			if err == nil {
				got = strings.TrimSpace(target.URL + " " + target.Token + " " + target.CASHA256)
			}
			return err
		}}
		cmdline.Run(app, strings.Fields("test "+test.flags), io.Discard, io.Discard)
		if got != test.want {
			t.Errorf("Resolve() with %q and %q = %q, want %q", test.env, test.flags, got, test.want)
		}
	}
}
