package cmdline

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
	"github.com/xrash/smetrics"
)

// commandLine is a command line with its flags separated from its positional
// arguments. urfave/cli needs this because it stops reading flags at the first
// positional argument.
type commandLine struct {
	cmd              command
	flags            []string // each is "--name" or "--name=value"
	args             []string
	help, version    bool
	flagMissingValue cli.Flag // the last flag, if its value is missing
}

// splitArgs finds the selected command and separates flags from arguments. On
// error, the result holds what was read so far.
func splitArgs(root command, args []string) (l commandLine, err error) {
	l.cmd = root
	for len(args) > 0 && err == nil {
		arg := args[0]
		args = args[1:]
		switch {
		case arg == "--":
			l.args, args = append(l.args, args...), nil
		case arg == "--help", arg == "-help", arg == "-h", arg == "help" && len(l.cmd.Subcommands) > 0:
			l.help = true
		case arg == "--version" && l.cmd.IsRoot:
			l.version = true
		case isFlag(arg):
			args, err = l.addFlag(arg, args)
		case l.cmd.takesExternalCommand():
			l.args, args = append([]string{arg}, args...), nil
		case len(l.args) == 0 && l.cmd.Command.Command(arg) != nil:
			l.cmd = l.cmd.child(l.cmd.Command.Command(arg))
		case len(l.cmd.Subcommands) == 0, l.cmd.takesFileOrSubcommand():
			l.args = append(l.args, arg)
		default:
			return l, l.cmd.unknownCommand(arg)
		}
	}
	if err == nil && l.cmd.takesFileOrSubcommand() && l.argLooksLikeCommand() {
		err = fmt.Errorf("%w; for a file of that name, write ./%s", l.cmd.unknownCommand(l.args[0]), l.args[0])
	}
	return l, err
}

var commandNamePattern = regexp.MustCompile(`^[a-zA-Z]+$`)

// argLooksLikeCommand reports whether the first argument of a command that takes
// either a file or a subcommand was probably meant as a subcommand. That is the case
// if the argument is a plain word and either resembles a subcommand's name or is not
// accompanied by any of the command's own flags.
func (l *commandLine) argLooksLikeCommand() bool {
	if len(l.args) == 0 || !commandNamePattern.MatchString(l.args[0]) {
		return false
	}
	resembles := func(sub *cli.Command) bool {
		return smetrics.WagnerFischer(strings.ToLower(l.args[0]), sub.Name, 1, 1, 1) <= 2
	}
	return slices.ContainsFunc(l.cmd.Subcommands, resembles) || !l.hasOwnFlag()
}

// hasOwnFlag reports whether the command line has a flag that the command itself
// defines, as opposed to an inherited flag.
func (l *commandLine) hasOwnFlag() bool {
	return slices.ContainsFunc(l.flags, func(flag string) bool {
		name, _, _ := strings.Cut(strings.TrimPrefix(flag, "--"), "=")
		return findFlag(l.cmd.Flags, name) != nil
	})
}

func isFlag(arg string) bool { return strings.HasPrefix(arg, "-") && arg != "-" }

// addFlag records the flag arg under its primary name, taking its value from
// rest if necessary. It returns the remaining arguments.
func (l *commandLine) addFlag(arg string, rest []string) ([]string, error) {
	rawName, value, hasValue := strings.Cut(arg, "=")
	flag := findFlag(l.cmd.withInheritedFlags().Flags, strings.TrimLeft(rawName, "-"))
	if flag == nil {
		return nil, fmt.Errorf("unknown flag %s", rawName)
	}
	name := "--" + flag.Names()[0]
	repeated := slices.ContainsFunc(l.flags, func(f string) bool { return strings.HasPrefix(f+"=", name+"=") })
	if _, repeatable := flag.(cli.DocGenerationSliceFlag); repeated && !repeatable {
		return nil, fmt.Errorf("%s cannot be specified more than once", name)
	}
	_, isBool := flag.(*cli.BoolFlag)
	switch {
	case hasValue:
	case isBool:
		l.flags = append(l.flags, name)
		return rest, nil
	case len(rest) == 0:
		l.flagMissingValue = flag
		return nil, fmt.Errorf("%s requires a value", name)
	default:
		value, rest = rest[0], rest[1:]
	}
	if value == "" && !allowsEmpty(flag) {
		return nil, fmt.Errorf("%s must not be empty", name)
	}
	l.flags = append(l.flags, name+"="+value)
	return rest, nil
}

// AllowEmpty declares that f accepts "" as its value. Other flags reject an
// empty value, because it most likely comes from an unset shell variable.
func AllowEmpty(f *cli.StringFlag) cli.Flag { return allowEmptyFlag{f} }

// AllowEmptyItems is like [AllowEmpty] for a repeatable flag.
func AllowEmptyItems(f *cli.StringSliceFlag) cli.Flag { return allowEmptySliceFlag{f} }

type (
	allowEmptyFlag      struct{ *cli.StringFlag }
	allowEmptySliceFlag struct{ *cli.StringSliceFlag }
)

func allowsEmpty(flag cli.Flag) bool {
	switch flag.(type) {
	case allowEmptyFlag, allowEmptySliceFlag:
		return true
	}
	return false
}

// checkArgs checks that the command is runnable and that the number of
// arguments matches its ArgsUsage.
func (l *commandLine) checkArgs() error {
	if l.cmd.Action == nil || l.cmd.takesFileOrSubcommand() && len(l.args) == 0 && !l.hasOwnFlag() {
		return fmt.Errorf("missing command (available: %s)", l.cmd.subcommandNames())
	}
	names := strings.Fields(l.cmd.ArgsUsage)
	if len(l.args) > len(names) && !strings.Contains(l.cmd.ArgsUsage, "...") {
		return fmt.Errorf("unexpected argument %q", l.args[len(names)])
	}
	required := slices.DeleteFunc(names, func(name string) bool { return name[0] == '[' })
	if len(l.args) < len(required) {
		return fmt.Errorf("missing argument %s", strings.TrimSuffix(required[len(l.args)], "..."))
	}
	return nil
}
