package cmdline

import (
	"os"
	"strings"

	"github.com/urfave/cli/v2"
)

// RejectPassword returns a flag action that rejects a URL or connection string
// containing a password, because other users can see command lines. A value
// that comes from the environment variable envVar is allowed. The error ends
// with remedy.
func RejectPassword(flag, envVar, remedy string) func(*cli.Context, string) error {
	return func(_ *cli.Context, url string) error {
		_, rest, ok := strings.Cut(url, "://")
		if !ok {
			rest = url
		}
		user := rest[:max(strings.LastIndexByte(rest, '@'), 0)]
		if url == os.Getenv(envVar) || !strings.Contains(user, ":") && !strings.Contains(url, "password=") {
			return nil
		}
		return Usagef("--%s must not contain a password, because other users can see command lines; %s", flag, remedy)
	}
}
