// Package cmdline runs urfave/cli apps with the conventions that all Beckon
// binaries share: flags may follow arguments, results go to stdout and
// everything else to stderr, and the exit code identifies the kind of error.
package cmdline

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/urfave/cli/v2"
)

// Run runs app with args, whose first element is the binary name. It prints any
// error to stderr and returns the exit code.
//
// A command's ArgsUsage determines how many arguments it accepts: "NODE" means
// exactly one, "[NODE]" at most one and "ARG..." one or more. A command inherits
// the flags of its ancestors. Flags may appear anywhere between the command that
// defines them and "--". Only slice flags may be repeated. Values are never
// trimmed or split at commas, and may be empty only if the flag is declared
// with [AllowEmpty] or [AllowEmptyItems]. If ArgsUsage is "[CMD...]", flags end
// at the first argument. If ArgsUsage is "FILE", the command may also have
// subcommands, which do not inherit its flags. A [Standalone] subcommand does not
// inherit its parent's flags either.
//
// The first SIGINT or SIGTERM cancels the action's context, and the second
// terminates the process. A closed stdout pipe neither stops the action nor
// affects the exit code. Any other error writing to stdout is a failure.
func Run(app *cli.App, args []string, stdout, stderr io.Writer) int {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	defer context.AfterFunc(ctx, stop)()
	// Subscribing to SIGPIPE stops the runtime from exiting on a closed pipe.
	sigpipe := make(chan os.Signal, 1)
	signal.Notify(sigpipe, syscall.SIGPIPE)
	defer signal.Stop(sigpipe)

	out := &errorTrackingWriter{w: stdout}
	app.Writer, app.ErrWriter = out, &errorTrackingWriter{w: stderr}
	err := run(ctx, app, args[1:])
	if err == nil && out.err != nil {
		err = fmt.Errorf("write output: %w", out.err)
	}
	if err == nil {
		return exitOK
	}
	exitErr := asError(ctx, err)
	exitErr.print(app.ErrWriter, app.Name, wantsJSON(app, args[1:]))
	return exitErr.Exit
}

func run(ctx context.Context, app *cli.App, args []string) error {
	if len(args) > 0 && args[0] == completeCommand {
		for _, candidate := range completions(ctx, app, args[1:]) {
			fmt.Fprintln(app.Writer, candidate)
		}
		return nil
	}
	line, err := splitArgs(rootCommand(app), args)
	switch {
	case err != nil:
		// Reported below as a usage error.
	case line.version:
		_, err = fmt.Fprintln(app.Writer, app.Name, app.Version)
		return err
	case line.help:
		line.cmd.printHelp(app.Writer)
		return nil
	default:
		err = line.checkArgs()
	}
	if err != nil {
		return line.cmd.usageError(err)
	}
	return execute(ctx, *app, line)
}

// execute has urfave/cli parse the flags and run the selected command.
func execute(ctx context.Context, app cli.App, line commandLine) error {
	cmd := line.cmd.withInheritedFlags()
	for _, f := range cmd.Flags {
		switch slice := f.(type) {
		case *cli.StringSliceFlag:
			slice.KeepSpace = true
		case allowEmptySliceFlag:
			slice.KeepSpace = true
		}
	}
	parsed := false
	cmd.Before = func(*cli.Context) error { parsed = true; return nil }

	// Stop the library from printing errors and help to stdout, and from exiting.
	cmd.OnUsageError = func(_ *cli.Context, err error, _ bool) error { return err }
	cmd.HideHelp, cmd.CustomHelpTemplate = true, `{{""}}`
	app.HideHelp, app.HideVersion = true, true
	app.ExitErrHandler = func(*cli.Context, error) {}

	app.DisableSliceFlagSeparator = true
	app.Commands, app.Flags = []*cli.Command{cmd}, nil
	args := slices.Concat([]string{app.Name, cmd.Name}, line.flags, []string{"--"}, line.args)
	err := app.RunContext(ctx, args)
	if err != nil && !parsed {
		return line.cmd.usageError(describeParseError(err, cmd.Flags))
	}
	return err
}

var missingFlagsPattern = regexp.MustCompile(`^Required (flags?) "(.+)" not set$`)

// describeParseError replaces package flag's bare "parse error" with the kind
// of value that was expected, and rewrites the error for a missing required flag
// in the same form as the error for a missing argument.
func describeParseError(err error, flags []cli.Flag) error {
	if m := missingFlagsPattern.FindStringSubmatch(err.Error()); m != nil {
		return fmt.Errorf("missing %s --%s", m[1], strings.ReplaceAll(m[2], ", ", ", --"))
	}
	for _, f := range flags {
		name := f.Names()[0]
		prefix, ok := strings.CutSuffix(err.Error(), " -"+name+": parse error")
		if !ok {
			continue
		}
		expected := "an integer"
		switch f.(type) {
		case *cli.BoolFlag:
			expected = "true or false"
		case *cli.DurationFlag:
			expected = "a duration such as 30s, 2m or 1h"
		case *cli.Float64Flag:
			expected = "a number"
		}
		return fmt.Errorf("%s --%s: expected %s", prefix, name, expected)
	}
	return err
}

const (
	outputFlag  = "output"
	formatTable = "table"
	formatJSON  = "json"
)

// OutputFlag returns the --output flag, which selects table or JSON output. It
// also controls how [Run] prints errors.
func OutputFlag() cli.Flag {
	return &cli.StringFlag{
		Name:    outputFlag,
		Aliases: []string{"o"},
		Usage:   "Output `FORMAT`: table or json",
		Value:   formatTable,
		Action: func(_ *cli.Context, format string) error {
			if format != formatTable && format != formatJSON {
				return Usagef("--output: invalid format %q (expected table or json)", format)
			}
			return nil
		},
	}
}

// JSON reports whether JSON output is selected.
func JSON(c *cli.Context) bool { return c.String(outputFlag) == formatJSON }

// wantsJSON is like [JSON] but scans the raw arguments, because parsing may fail
// before it reaches --output.
func wantsJSON(app *cli.App, args []string) bool {
	if line, err := splitArgs(rootCommand(app), args); err == nil {
		args = line.flags
	}
	for i, arg := range args {
		if arg == "--" {
			break
		}
		name, value, hasValue := strings.Cut(strings.TrimLeft(arg, "-"), "=")
		if !hasValue && i+1 < len(args) {
			value = args[i+1]
		}
		if isFlag(arg) && (name == "o" || name == outputFlag) {
			return value == formatJSON
		}
	}
	return false
}
