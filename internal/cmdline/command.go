package cmdline

import (
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
)

// command is a command together with its position in the command tree. Its
// fields are exported for the help template.
type command struct {
	*cli.Command
	Path      string     // for example, "beckon node show"
	Inherited []cli.Flag // ancestors' flags that the command does not redefine
	Global    []cli.Flag // flags of the root command
	IsRoot    bool
}

func rootCommand(app *cli.App) command {
	return command{Path: app.Name, IsRoot: true, Global: app.Flags, Command: &cli.Command{
		Name: app.Name, Usage: app.Usage, Description: app.Description, ArgsUsage: app.ArgsUsage,
		Flags: app.Flags, Subcommands: app.Commands, Action: app.Action,
	}}
}

// Standalone is the Category of a subcommand that does not inherit its parent's flags.
const Standalone = "standalone"

func (c command) child(sub *cli.Command) command {
	if c.takesFileOrSubcommand() || sub.Category == Standalone {
		c.Command = &cli.Command{} // its flags apply only to its own action
	}
	inherited := slices.DeleteFunc(c.withInheritedFlags().Flags, func(f cli.Flag) bool {
		return findFlag(sub.Flags, f.Names()[0]) != nil
	})
	return command{Command: sub, Path: c.Path + " " + sub.Name, Inherited: inherited, Global: c.Global}
}

// withInheritedFlags returns a copy of the command that also defines its inherited flags.
func (c command) withInheritedFlags() *cli.Command {
	flat := *c.Command
	flat.Flags = slices.Concat(c.Flags, c.Inherited)
	return &flat
}

// Synopsis returns a usage line such as "beckon node show [OPTIONS] NODE".
func (c command) Synopsis() string {
	args := c.ArgsUsage
	if c.Action == nil {
		args = "COMMAND"
	} else if c.takesFileOrSubcommand() {
		args += "|COMMAND"
	} else if len(c.Subcommands) > 0 {
		args = "[COMMAND]"
	}
	return strings.TrimSpace(c.Path + " [OPTIONS] " + args)
}

// takesExternalCommand reports whether the arguments are another program's command
// line, whose flags must not be parsed.
func (c command) takesExternalCommand() bool { return c.ArgsUsage == "[CMD...]" }

// takesFileOrSubcommand reports whether the command takes either a file or a subcommand.
func (c command) takesFileOrSubcommand() bool { return c.ArgsUsage == "FILE" && len(c.Subcommands) > 0 }

func (c command) unknownCommand(name string) error {
	return fmt.Errorf("unknown command %q (available: %s)", name, c.subcommandNames())
}

func (c command) subcommandNames() string {
	var names []string
	for _, sub := range c.VisibleCommands() {
		names = append(names, sub.Name)
	}
	return strings.Join(names, ", ")
}

// usageError converts err to a usage error with the synopsis as its hint.
func (c command) usageError(err error) error {
	if _, name, ok := strings.Cut(c.Path, " "); ok {
		err = fmt.Errorf("%s: %w", name, err)
	}
	return WithHint(Usagef("%v", err), fmt.Sprintf("%s (see %s --help)", c.Synopsis(), c.Path))
}

func findFlag(flags []cli.Flag, name string) cli.Flag {
	for _, f := range flags {
		if slices.Contains(f.Names(), name) {
			return f
		}
	}
	return nil
}
