package cmdline

import (
	"fmt"

	"github.com/urfave/cli/v2"
)

// completionFlag, as the last argument, requests completion candidates instead
// of running the command.
const completionFlag = "--generate-bash-completion"

// bashCompletion is the completion script. Its parameter is the binary name.
const bashCompletion = `_beckon_complete() {
  local current=${COMP_WORDS[COMP_CWORD]}
  local -a args
  args=("${COMP_WORDS[@]:0:$COMP_CWORD}")
  [[ $current == -* ]] && args+=("$current")
  COMPREPLY=($(compgen -W "$("${args[@]}" ` + completionFlag + ` 2>/dev/null)" -- "$current"))
}
complete -o default -F _beckon_complete %s
`

// CompletionCommand returns a command that prints a shell completion script.
func CompletionCommand() *cli.Command {
	return &cli.Command{
		Name:        "completion",
		Usage:       "Print a shell completion script",
		ArgsUsage:   "SHELL",
		Description: "SHELL is bash or zsh. To enable completion, source the output from your shell's\nstartup file.",
		Action: func(c *cli.Context) error {
			switch shell := c.Args().First(); shell {
			case "bash":
			case "zsh":
				fmt.Fprintln(c.App.Writer, "autoload -U +X bashcompinit && bashcompinit")
			default:
				return Usagef("unsupported shell %q (expected bash or zsh)", shell)
			}
			_, err := fmt.Fprintf(c.App.Writer, bashCompletion, c.App.Name)
			return err
		},
	}
}
