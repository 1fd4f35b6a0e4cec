package model

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/fakedocker"
	"github.com/beckon-fleet/beckon/e2e/harness/faultnet"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// forgeResponse returns a mutation that replaces an endpoint's responses.
func forgeResponse(endpoint api.AnyEndpoint, handler faultnet.Handler) func(*fleet) {
	return func(f *fleet) {
		if f.faults == nil {
			f.faults = faultnet.New()
			f.T.Cleanup(f.faults.Close)
		}
		f.faults.Inject(endpoint, handler)
	}
}

// hideFirstCommand removes the first command from the first fetch response that
// contains more than one.
func hideFirstCommand() faultnet.Handler {
	hidden := false
	return faultnet.RewriteBody(func(body []byte) []byte {
		var list api.CommandsResponse
		if json.Unmarshal(body, &list) != nil || len(list.Commands) < 2 || hidden {
			return body
		}
		hidden = true
		list.Commands = list.Commands[1:]
		body, _ = json.Marshal(list) // cannot fail: list was just decoded
		return body
	})
}

// loseServerWrites makes every server crash roll the data back to the first
// crash.
func loseServerWrites(f *fleet) {
	first := ""
	f.tamperDir = func(dir string) string {
		if first == "" {
			first, _ = f.copyDir(dir)
			return dir
		}
		return first
	}
}

// mutationTests holds, for each invariant, a scenario and bugs that violate it.
var mutationTests = map[violation]struct {
	steps     []step
	mutations []func(*fleet)
}{
	errRanTwice: {
		[]step{{action: "send", pause: time.Minute}},
		[]func(*fleet){func(f *fleet) {
			f.afterDockerChange = func(c *fakedocker.Container, action string) {
				if action == "start" {
					c.Starts = append(c.Starts, time.Now())
				}
			}
		}},
	},
	errNoEffect: {
		[]step{{action: "send", variant: 3, pause: time.Minute}},
		[]func(*fleet){
			func(f *fleet) { f.afterDockerChange = func(c *fakedocker.Container, _ string) { c.Removed = false } },
		},
	},
	errUnexpectedEffect: {
		[]step{{action: "send", pause: time.Minute}},
		[]func(*fleet){
			forgeResponse(api.Ack, faultnet.Respond(200, "application/json", `{"state": "acked"}`)),
			forgeResponse(api.PostResult, faultnet.Abort),
		},
	},
	errRanLate: {
		[]step{
			{action: "send", breakAt: "before effect"},
			{action: "snapshot", pause: time.Minute},
			{action: "snapshot", pause: time.Minute},
		},
		[]func(*fleet){forgeResponse(api.Ack, faultnet.Respond(200, "application/json", `{"state": "acked"}`))},
	},
	errResultLost: {
		[]step{{action: "send", pause: time.Minute}},
		[]func(*fleet){
			forgeResponse(api.PostResult, faultnet.Respond(200, "application/json", `{"state": "succeeded"}`)),
		},
	},
	errOutOfOrder: {
		[]step{
			{action: "kill agent"},
			{action: "send", variant: 1},
			{action: "kill agent", pause: 5 * time.Second},
			{action: "send", pause: time.Minute},
		},
		[]func(*fleet){forgeResponse(api.FetchCommands, hideFirstCommand())},
	},
	errInvalidTransition: {
		[]step{
			{action: "send", breakAt: "before effect"},
			{action: "kill server", pause: time.Minute},
			{action: "kill agent"},
			{action: "kill server"},
		},
		[]func(*fleet){loseServerWrites},
	},
	errLostWithoutCause: {
		[]step{{action: "send", breakAt: "before effect"}, {action: "kill agent", variant: 1, pause: time.Minute}},
		[]func(*fleet){func(f *fleet) {
			f.tamperDir = func(dir string) string {
				os.Remove(filepath.Join(dir, "journal.db"))
				return dir
			}
		}},
	},
	errNeverFinished: {
		[]step{{action: "send"}},
		[]func(*fleet){forgeResponse(api.PostResult, faultnet.Abort)},
	},
}

// This verifies the checker itself: every invariant must be able to fail.
func TestInvariantsDetectInjectedBugs(t *testing.T) {
	testenv.SkipIfShort(t)
	t.Parallel()
	b := newBaseline(t)
	for want, tc := range mutationTests {
		if err := b.runScenario(t, scenario{1, tc.steps}, tc.mutations...); !errors.Is(err, want) {
			t.Errorf("runScenario() = %v, want violation %q", err, want)
		}
	}
}
