package cmdline

import (
	"os"
	"strings"

	"github.com/urfave/cli/v2"
)

// Hidden is for a flag with a URL that may need a password: all users of the machine
// would see it there, so that only the flag's variable may have one. instead says what
// to do.
func Hidden(flag, variable, instead string) func(*cli.Context, string) error {
	return func(_ *cli.Context, url string) error {
		_, rest, ok := strings.Cut(url, "://")
		if !ok {
			rest = url
		}
		user := rest[:max(strings.LastIndexByte(rest, '@'), 0)]
		if url == os.Getenv(variable) || !strings.Contains(user, ":") && !strings.Contains(url, "password=") {
			return nil
		}
		return Usagef("--%s must not hold a password, which all users of this machine could see: %s", flag, instead)
	}
}
