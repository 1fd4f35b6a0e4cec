package cli

import (
	"regexp"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/repofile"
)

// usageLine captures a command and, if it only groups subcommands, " COMMAND".
var usageLine = regexp.MustCompile(`(?m)^Usage: ([a-z0-9 -]+) \[OPTIONS\]( COMMAND$)?`)

// Every command in the CLI reference must appear in a transcript (a .txtar test
// script). The CLI packages test that the reference is up to date.
func TestEveryCommandHasTranscript(t *testing.T) {
	t.Parallel()
	transcripts := repofile.Read(t, "e2e/cli/testdata/*.txtar")
	for _, reference := range []string{"docs/cli/beckon.md", "docs/cli/beckon-agent.md"} {
		all := usageLine.FindAllStringSubmatch(repofile.Read(t, reference), -1)
		if len(all) < 3 {
			t.Errorf("found too few commands in %s (%v): update usageLine", reference, all)
		}
		for _, match := range all {
			command, isGroup := match[1], match[2] != ""
			if !isGroup && !regexp.MustCompile(`(?m)\b`+command+`( |$)`).MatchString(transcripts) {
				t.Errorf("%s has no transcript in e2e/cli/testdata", command)
			}
		}
	}
}
