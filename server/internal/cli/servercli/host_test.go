package servercli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	urfave "github.com/urfave/cli/v2"
)

func TestApplyServiceSettings(t *testing.T) {
	const settings = "BECKON_DATABASE=postgres://db\nAWS_ACCESS_KEY_ID=key\n"
	for _, tt := range []struct {
		name, file, args string
		want             string // --data, --database and AWS_ACCESS_KEY_ID, or the error
	}{
		{"defaults", settings, "", "/var/lib/beckon,postgres://db,key"},
		{"moved data", settings + "BECKON_DATA=/srv/b", "", "/srv/b,postgres://db,key"},
		{"same server", settings, "--data /var/lib/beckon/", "/var/lib/beckon/,postgres://db,key"},
		{"flag wins", settings, "--database postgres://new", "/var/lib/beckon,postgres://new,key"},
		{"another server", settings, "--data /tmp/rehearsal", "/tmp/rehearsal,,"},
		{"no file", "", "--data /var/lib/beckon", "/var/lib/beckon,,"},
		{"no file or flag", "", "", "--data is required"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			for _, key := range []string{"BECKON_DATA", "BECKON_DATABASE", "AWS_ACCESS_KEY_ID"} {
				t.Setenv(key, "") // restores the variable afterward
				os.Unsetenv(key)
			}
			path := filepath.Join(t.TempDir(), "server.env")
			if tt.file != "" {
				if err := os.WriteFile(path, []byte(tt.file), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			var got string
			app := urfave.App{Flags: DataFlags(false), Action: func(c *urfave.Context) error {
				err := applyServiceSettings(c, path)
				got = c.String("data") + "," + c.String("database") + "," + os.Getenv("AWS_ACCESS_KEY_ID")
				return err
			}}
			if err := app.Run(strings.Fields("beckon " + tt.args)); err != nil {
				got, _, _ = strings.Cut(err.Error(), ",")
			}
			if got != tt.want {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
}
