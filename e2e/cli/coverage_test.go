package cli

import (
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/repofile"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
)

// Every command listed by --help must appear in a transcript.
func TestEveryCommandHasTranscript(t *testing.T) {
	t.Parallel()
	transcripts := repofile.Read(t, "e2e/cli/testdata/*.txtar")
	for _, binary := range []string{"beckon", "beckon-agent"} {
		all := listCommands(t, binary)
		if len(all) < 3 {
			t.Errorf("found too few commands in the help of %s (%v): update listCommands", binary, all)
		}
		for _, command := range all {
			if !regexp.MustCompile(`(?m)\b` + command + `( |$)`).MatchString(transcripts) {
				t.Errorf("%s has no transcript in e2e/cli/testdata", command)
			}
		}
	}
}

// listCommands returns the runnable commands at and below argv by parsing
// --help.
func listCommands(t *testing.T, argv ...string) (all []string) {
	t.Helper()
	help := exec.Command(filepath.Join(suite.BinDir(t), argv[0]), append(slices.Clone(argv[1:]), "--help")...)
	help.Env = proc.Environ()
	text, err := help.Output()
	if err != nil {
		t.Fatalf("%v --help: %v", argv, err)
	}
	line := strings.Join(argv, " ")
	if !strings.Contains(string(text), "Usage: "+line+" [OPTIONS] COMMAND") {
		all = append(all, line)
	}
	_, rest, _ := strings.Cut(string(text), "\nCommands:\n")
	rest, _, _ = strings.Cut(rest, "\n\n")
	for row := range strings.Lines(rest) {
		all = append(all, listCommands(t, append(slices.Clone(argv), strings.Fields(row)[0])...)...)
	}
	return all
}
