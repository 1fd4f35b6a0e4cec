package cmdline

import (
	"context"
	"embed"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
)

const (
	// completeCommand, as the first argument, requests candidates for the last
	// argument. Each line of the output is a candidate, optionally followed by a
	// tab and a description.
	completeCommand = "__complete"
	// completeFiles is the output that makes the shell complete file names.
	completeFiles = ":files"

	completionTimeout = 2 * time.Second
	completerKey      = "completer"
)

//go:embed shell
var shellScripts embed.FS

// CompletionCommand returns a command that prints a shell completion script.
func CompletionCommand() *cli.Command {
	return &cli.Command{
		Name:      "completion",
		Usage:     "Print a shell completion script",
		ArgsUsage: "SHELL",
		Description: `SHELL is bash, zsh or fish. To enable completion, source the output from your
shell's startup file.`,
		Action: func(c *cli.Context) error {
			script, err := shellScripts.ReadFile("shell/completion." + c.Args().First())
			if err != nil {
				return Usagef("unsupported shell %q (expected bash, zsh or fish)", c.Args().First())
			}
			_, err = io.WriteString(c.App.Writer, strings.ReplaceAll(string(script), "PROGRAM", c.App.Name))
			return err
		},
	}
}

// Completion describes an argument or flag value that the user is typing.
type Completion struct {
	Command     string   // for example, "beckon node show"
	Flag        string   // name of the flag, or "" for an argument
	Placeholder string   // name of the value in the help, such as NODE
	Args        []string // preceding arguments
	Prefix      string   // text typed so far
}

// A Completer returns candidates for a value. It need not filter them by
// value.Prefix, because the caller does. c has only the global flags. The
// Completer must return when c.Context is done.
type Completer func(c *cli.Context, value Completion) []string

// SetCompleter makes shell completion use complete for app's arguments and flag
// values.
func SetCompleter(app *cli.App, complete Completer) {
	app.Metadata = map[string]any{completerKey: complete}
}

// completions returns the output lines of [completeCommand].
func completions(ctx context.Context, app *cli.App, words []string) []string {
	if len(words) == 0 {
		return nil
	}
	before, current := words[:len(words)-1], words[len(words)-1]
	line, err := splitArgs(rootCommand(app), before)
	flags := line.cmd.withInheritedFlags().VisibleFlags()
	var candidates []string
	switch {
	case line.flagMissingValue != nil:
		return line.completeValue(ctx, app, flagCompletion(line.flagMissingValue, current), "")
	case err != nil, line.cmd.takesExternalCommand() && len(line.args) > 0:
		return nil
	case strings.HasPrefix(current, "-") && !slices.Contains(before, "--"):
		name, prefix, hasValue := strings.Cut(current, "=")
		if f := findFlag(flags, strings.TrimLeft(name, "-")); hasValue && f != nil {
			return line.completeValue(ctx, app, flagCompletion(f, prefix), name+"=")
		}
		for _, f := range flags {
			usage := oneLine(strings.ReplaceAll(flagUsage(f), "`", ""))
			candidates = append(candidates, fmt.Sprintf("--%s\t%s", f.Names()[0], usage))
		}
		candidates = append(candidates, "--help\tShow help")
	case len(line.cmd.Subcommands) > 0 && len(line.args) == 0 && !strings.ContainsAny(current, "./"):
		for _, sub := range line.cmd.VisibleCommands() {
			candidates = append(candidates, sub.Name+"\t"+sub.Usage)
		}
	default:
		return line.completeValue(ctx, app, Completion{Placeholder: line.nextPlaceholder(), Prefix: current}, "")
	}
	return slices.DeleteFunc(candidates, func(c string) bool { return !strings.HasPrefix(c, current) })
}

func flagUsage(f cli.Flag) string {
	if documented, ok := f.(cli.DocGenerationFlag); ok {
		return documented.GetUsage()
	}
	return ""
}

func flagCompletion(f cli.Flag, prefix string) Completion {
	_, rest, _ := strings.Cut(flagUsage(f), "`")
	placeholder, _, _ := strings.Cut(rest, "`")
	return Completion{Flag: f.Names()[0], Placeholder: placeholder, Prefix: prefix}
}

// nextPlaceholder returns the name of the next argument, or "" if the command
// takes no more. Of alternatives such as APP|ID, it returns the first.
func (l *commandLine) nextPlaceholder() string {
	names := strings.Fields(l.cmd.ArgsUsage)
	if len(l.args) >= len(names) && !strings.Contains(l.cmd.ArgsUsage, "...") {
		return ""
	}
	name, _, _ := strings.Cut(names[min(len(l.args), len(names)-1)], "|")
	return strings.Trim(name, "[].")
}

// plainWord matches text that is safe to insert in a command line unquoted.
var plainWord = regexp.MustCompile(`^\w[\w.-]*$`)

// completeValue returns the candidates for value, each preceded by flagPrefix.
func (l *commandLine) completeValue(ctx context.Context, app *cli.App, value Completion, flagPrefix string) []string {
	value.Command, value.Args = l.cmd.Path, l.args
	var names, candidates []string
	switch {
	case value.Placeholder == "FILE", value.Placeholder == "DIR", value.Placeholder == "PATH":
		return []string{completeFiles}
	case value.Placeholder == "SHELL":
		names = []string{"bash", "fish", "zsh"}
	case value.Flag == outputFlag:
		names = []string{formatJSON, formatTable}
	default:
		names = l.runCompleter(ctx, app, value)
	}
	for _, name := range names {
		if strings.HasPrefix(name, value.Prefix) && plainWord.MatchString(name) {
			candidates = append(candidates, flagPrefix+name)
		}
	}
	slices.Sort(candidates)
	return slices.Compact(candidates)
}

// runCompleter calls the app's [Completer] from a substitute command, so that no
// action of the selected command or its flags can run.
func (l *commandLine) runCompleter(ctx context.Context, app *cli.App, value Completion) (names []string) {
	complete, ok := app.Metadata[completerKey].(Completer)
	if !ok {
		return nil
	}
	substitute := commandLine{cmd: rootCommand(app).child(&cli.Command{
		Name:   completeCommand,
		Action: func(c *cli.Context) error { names = complete(c, value); return nil },
	})}
	for _, arg := range l.flags {
		name, _, _ := strings.Cut(strings.TrimPrefix(arg, "--"), "=")
		if slices.Contains(app.Flags, findFlag(l.cmd.withInheritedFlags().Flags, name)) {
			substitute.flags = append(substitute.flags, arg)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, completionTimeout)
	defer cancel()
	if err := execute(ctx, *app, substitute); err != nil {
		return nil
	}
	return names
}
