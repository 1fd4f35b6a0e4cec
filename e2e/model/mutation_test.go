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
)

// forgeResponse has the agents hear something that the server has not said.
func forgeResponse(c api.AnyEndpoint, a faultnet.Handler) func(*fleet) {
	return func(f *fleet) {
		if f.faults == nil {
			f.faults = faultnet.New()
			f.T.Cleanup(f.faults.Close)
		}
		f.faults.Inject(c, a)
	}
}

// hideFirstCommand leaves the first command out of the first list that has more.
func hideFirstCommand() faultnet.Handler {
	hidden := false
	return faultnet.RewriteBody(func(body []byte) []byte {
		var list api.CommandsResponse
		if json.Unmarshal(body, &list) != nil || len(list.Commands) < 2 || hidden {
			return body
		}
		hidden = true
		list.Commands = list.Commands[1:]
		body, _ = json.Marshal(list) // what was just read
		return body
	})
}

// loseServerWrites has the server find what it had when it was killed for the first time.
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

// mutationTests are faults, and the rule that each of them breaks.
var mutationTests = map[violation]struct {
	steps     []step
	mutations []func(*fleet)
}{
	errRanTwice: {
		[]step{{action: "send", pause: time.Minute}},
		[]func(*fleet){func(f *fleet) {
			f.afterDockerChange = func(c *fakedocker.Container, what string) {
				if what == "start" {
					c.Starts = append(c.Starts, time.Now())
				}
			}
		}},
	},
	errNoEffect: {
		[]step{{action: "send", variant: 3, pause: time.Minute}},
		[]func(*fleet){func(f *fleet) { f.afterDockerChange = func(c *fakedocker.Container, _ string) { c.Removed = false } }},
	},
	errUnexpectedEffect: {
		[]step{{action: "send", pause: time.Minute}},
		[]func(*fleet){forgeResponse(api.Ack, faultnet.Respond(200, "application/json", `{"state": "acked"}`)), forgeResponse(api.PostResult, faultnet.Abort)},
	},
	errRanLate: {
		[]step{{action: "send", breakAt: "before effect"}, {action: "snapshot", pause: time.Minute}, {action: "snapshot", pause: time.Minute}},
		[]func(*fleet){forgeResponse(api.Ack, faultnet.Respond(200, "application/json", `{"state": "acked"}`))},
	},
	errResultLost: {
		[]step{{action: "send", pause: time.Minute}},
		[]func(*fleet){forgeResponse(api.PostResult, faultnet.Respond(200, "application/json", `{"state": "succeeded"}`))},
	},
	errOutOfOrder: {
		[]step{{action: "power"}, {action: "send", variant: 1}, {action: "power", pause: 5 * time.Second}, {action: "send", pause: time.Minute}},
		[]func(*fleet){forgeResponse(api.FetchCommands, hideFirstCommand())},
	},
	errInvalidTransition: {
		[]step{{action: "send", breakAt: "before effect"}, {action: "server's power", pause: time.Minute}, {action: "power"}, {action: "server's power"}},
		[]func(*fleet){loseServerWrites},
	},
	errLostWithoutCause: {
		[]step{{action: "send", breakAt: "before effect"}, {action: "power", variant: 1, pause: time.Minute}},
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

// seeFaults holds each rule to the fault that is there for it.
func (s baseline) seeFaults(t *testing.T) {
	for broken, p := range mutationTests {
		if err := s.runScenario(t, scenario{1, p.steps}, p.mutations...); !errors.Is(err, broken) {
			t.Errorf("%q is not seen: %v", broken, err)
		}
	}
}
