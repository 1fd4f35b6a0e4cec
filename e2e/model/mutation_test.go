package model

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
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

// hideFirstCommand hides the first of several queued commands for two seconds.
// If it reappeared at once, it could supersede the others before they ran.
func hideFirstCommand() faultnet.Handler {
	var until time.Time
	return faultnet.RewriteBody(func(body []byte) []byte {
		var list api.CommandsResponse
		if json.Unmarshal(body, &list) != nil || len(list.Commands) == 0 {
			return body
		}
		if until.IsZero() && len(list.Commands) > 1 {
			until = time.Now().Add(2 * time.Second)
		}
		if time.Now().After(until) {
			return body
		}
		list.Commands = list.Commands[1:]
		body, _ = json.Marshal(list) // cannot fail: list was just decoded
		return body
	})
}

// loseWrites makes every crash revert the data directory of the killed process to
// its state at the first crash.
func loseWrites(f *fleet) {
	first := ""
	f.alterDirAfterKill = func(dir string) string {
		if first == "" {
			first, _ = f.copyDir(dir)
			return dir
		}
		return first
	}
}

func startTwice(f *fleet) {
	f.alterContainer = func(c *fakedocker.Container, action string) {
		if action == "start" {
			c.Starts = append(c.Starts, time.Now())
		}
	}
}

// leakRemovedContainers makes removed containers linger where the agent cannot see them.
func leakRemovedContainers(f *fleet) {
	f.alterContainer = func(c *fakedocker.Container, action string) {
		if action == "remove" {
			c.Removed, c.Config.Labels = false, nil
		}
	}
}

// requestAfter returns a mutation that sends an extra Docker request whenever
// the agent performs the container action trigger, such as "start".
func requestAfter(trigger, method string, path func(*fakedocker.Engine) string) func(*fleet) {
	return func(f *fleet) {
		f.alterEngine = func(e *fakedocker.Engine, action string) {
			if action == trigger {
				e.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(method, "/v1.41"+path(e), nil))
			}
		}
	}
}

// changeOriginalDB returns a mutation that starts or stops the stack's first
// database container whenever the agent performs trigger.
func changeOriginalDB(trigger, action string) func(*fleet) {
	return func(f *fleet) {
		requestAfter(trigger, http.MethodPost, func(e *fakedocker.Engine) string {
			return "/containers/" + e.SoleContainer(f.T, "db:0").ID + "/" + action
		})(f)
	}
}

// A mutationTest is a scenario and the bugs that make it violate an invariant.
type mutationTest struct {
	steps     []step
	mutations []func(*fleet)
}

var stackMutationTests = map[violation]mutationTest{
	errDiverged: {[]step{{action: "remove"}}, []func(*fleet){leakRemovedContainers}},
	errWrongResult: {
		[]step{{action: "deploy broken"}},
		[]func(*fleet){func(f *fleet) {
			f.alterContainer = func(c *fakedocker.Container, _ string) { c.State.Health.Status = "healthy" }
		}},
	},
	errVolumeLost: {
		[]step{{action: "remove"}},
		[]func(*fleet){requestAfter("remove", http.MethodDelete, func(e *fakedocker.Engine) string {
			return "/volumes/" + strings.Join(e.Volumes(), "")
		})},
	},
	errOverlap:      {[]step{{action: "deploy", variant: 2}}, []func(*fleet){changeOriginalDB("start", "start")}},
	errNeedlessStop: {[]step{{action: "deploy"}}, []func(*fleet){changeOriginalDB("create", "stop")}},
	errStoppedServiceRunning: {
		[]step{
			{action: "kill agent", variant: 1},
			{action: "stop", pause: 15 * time.Second},
			{action: "kill agent", variant: 1, pause: 15 * time.Second},
		},
		[]func(*fleet){loseWrites},
	},
	errJobRerun: {[]step{{action: "deploy", variant: 1}}, []func(*fleet){startTwice}},
}

var rolloutMutationTests = map[violation]mutationTest{
	errTooParallel: {
		[]step{{action: "roll out", pause: time.Second}},
		[]func(*fleet){func(f *fleet) { f.policyOverride = api.RolloutPolicy{Canary: new(0), MaxParallel: "2"} }},
	},
	errNotConverged: {[]step{{action: "relabel"}}, []func(*fleet){func(f *fleet) {
		f.alterContainer = func(c *fakedocker.Container, _ string) {
			c.Removed, c.State.Running, c.Config.Labels = false, true, nil
		}
	}}},
}

var commandMutationTests = map[violation]mutationTest{
	errRanTwice: {[]step{{action: "send", pause: time.Minute}}, []func(*fleet){startTwice}},
	errNoEffect: {[]step{{action: "send", variant: 3, pause: time.Minute}}, []func(*fleet){leakRemovedContainers}},
	errFailedWithoutCause: {
		[]step{{action: "send", pause: time.Minute}},
		[]func(*fleet){func(f *fleet) {
			f.alterContainer = func(c *fakedocker.Container, _ string) { c.State.Running = true }
		}},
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
			{action: "send", breakAt: "before ack"},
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
			{action: "kill agent", pause: 20 * time.Second},  // restarts it, and outlasts its startup delay
			{action: "send", variant: 3, pause: time.Minute}, // triggers a fetch without replacing the deploys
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
		[]func(*fleet){loseWrites},
	},
	errLostWithoutCause: {
		[]step{{action: "send", breakAt: "before effect"}, {action: "kill agent", variant: 1, pause: time.Minute}},
		[]func(*fleet){func(f *fleet) {
			f.alterDirAfterKill = func(dir string) string {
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
	testenv.SkipUnlessFull(t)
	tests := map[string]map[violation]mutationTest{
		"commands": commandMutationTests, "stack": stackMutationTests, "rollouts": rolloutMutationTests,
	}
	forEachModel(t, func(t *testing.T, model string, b baseline) {
		for want, tc := range tests[model] {
			t.Run(string(want), func(t *testing.T) {
				s := scenario{b.model.machines[0], tc.steps}
				if err := b.runScenario(t, s, tc.mutations...); !errors.Is(err, want) {
					t.Errorf("runScenario() = %v, want violation %q", err, want)
				}
			})
		}
	})
}
