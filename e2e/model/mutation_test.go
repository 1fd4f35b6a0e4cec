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

// tells has the agents hear something that the server has not said.
func tells(c api.AnyEndpoint, a faultnet.Handler) func(*fleet) {
	return func(f *fleet) {
		if f.liar == nil {
			f.liar = faultnet.New()
			f.T.Cleanup(f.liar.Close)
		}
		f.liar.Inject(c, a)
	}
}

// firstHidden leaves the first command out of the first list that has more.
func firstHidden() faultnet.Handler {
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

// forgetful has the server find what it had when it was killed for the first time.
func forgetful(f *fleet) {
	first := ""
	f.finds = func(left string) string {
		if first == "" {
			first, _ = f.copy(left)
			return left
		}
		return first
	}
}

// planted are faults, and the rule that each of them breaks.
var planted = map[rule]struct {
	steps  []step
	faults []func(*fleet)
}{
	ranTwice: {
		[]step{{do: "send", pause: time.Minute}},
		[]func(*fleet){func(f *fleet) {
			f.spoils = func(c *fakedocker.Container, what string) {
				if what == "start" {
					c.Starts = append(c.Starts, time.Now())
				}
			}
		}},
	},
	hadNoEffect: {
		[]step{{do: "send", item: 3, pause: time.Minute}},
		[]func(*fleet){func(f *fleet) { f.spoils = func(c *fakedocker.Container, _ string) { c.Removed = false } }},
	},
	ranAfterAll: {
		[]step{{do: "send", pause: time.Minute}},
		[]func(*fleet){tells(api.Ack, faultnet.Respond(200, "application/json", `{"state": "acked"}`)), tells(api.PostResult, faultnet.Abort)},
	},
	ranLate: {
		[]step{{do: "send", at: "before effect"}, {do: "snapshot", pause: time.Minute}, {do: "snapshot", pause: time.Minute}},
		[]func(*fleet){tells(api.Ack, faultnet.Respond(200, "application/json", `{"state": "acked"}`))},
	},
	resultGone: {
		[]step{{do: "send", pause: time.Minute}},
		[]func(*fleet){tells(api.PostResult, faultnet.Respond(200, "application/json", `{"state": "succeeded"}`))},
	},
	outOfOrder: {
		[]step{{do: "power"}, {do: "send", item: 1}, {do: "power", pause: 5 * time.Second}, {do: "send", pause: time.Minute}},
		[]func(*fleet){tells(api.FetchCommands, firstHidden())},
	},
	offTable: {
		[]step{{do: "send", at: "before effect"}, {do: "server's power", pause: time.Minute}, {do: "power"}, {do: "server's power"}},
		[]func(*fleet){forgetful},
	},
	lostForNothing: {
		[]step{{do: "send", at: "before effect"}, {do: "power", item: 1, pause: time.Minute}},
		[]func(*fleet){func(f *fleet) {
			f.finds = func(left string) string {
				os.Remove(filepath.Join(left, "journal.db"))
				return left
			}
		}},
	},
	endless: {
		[]step{{do: "send"}},
		[]func(*fleet){tells(api.PostResult, faultnet.Abort)},
	},
}

// seeFaults holds each rule to the fault that is there for it.
func (s seed) seeFaults(t *testing.T) {
	for broken, p := range planted {
		if err := s.live(t, plan{1, p.steps}, p.faults...); !errors.Is(err, broken) {
			t.Errorf("%q is not seen: %v", broken, err)
		}
	}
}
