// Package cmdlinetest generates the CLI reference in docs/cli and checks the
// documentation against the commands.
package cmdlinetest

import (
	"flag"
	"os"
	"path/filepath"
	"testing"

	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/urfave/cli/v2"
)

var update = flag.Bool("update", false, "regenerate the CLI reference")

// CheckReference fails the test if the reference for app in dir is out of date.
// With the -update flag, it regenerates the file first.
func CheckReference(t *testing.T, app *cli.App, dir string) {
	t.Helper()
	path, want := filepath.Join(dir, app.Name+".md"), cmdline.Reference(app)
	if *update {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if string(got) != want {
		t.Errorf(`%s is out of date; run "go generate ./..."`, path)
	}
}
