package servercli

import (
	"os"
	"strings"

	urfave "github.com/urfave/cli/v2"
)

// envName returns the environment variable for a server flag: BECKON_AGENT_URL
// for agent-url.
func envName(flag string) string {
	return "BECKON_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// withEnvVars binds each flag that has no environment variable yet to the variable
// named by [envName].
func withEnvVars(flags []urfave.Flag) []urfave.Flag {
	for _, flag := range flags {
		var vars *[]string
		switch f := flag.(type) {
		case *urfave.StringFlag:
			vars = &f.EnvVars
		case *urfave.StringSliceFlag:
			vars = &f.EnvVars
		case *urfave.BoolFlag:
			vars = &f.EnvVars
		case *urfave.IntFlag:
			vars = &f.EnvVars
		case *urfave.DurationFlag:
			vars = &f.EnvVars
		}
		if vars != nil && len(*vars) == 0 {
			*vars = []string{envName(flag.Names()[0])}
		}
	}
	return flags
}

// listFlag returns the values of a repeatable server flag. Its environment
// variable holds a comma-separated list.
func listFlag(c *urfave.Context, name string) (values []string) {
	args := c.StringSlice(name)
	if len(args) != 1 || args[0] != os.Getenv(envName(name)) {
		return args
	}
	for value := range strings.SplitSeq(args[0], ",") {
		if value = strings.TrimSpace(value); value != "" {
			values = append(values, value)
		}
	}
	return values
}
