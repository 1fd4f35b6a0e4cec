package rollout

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

func TestDecide(t *testing.T) {
	pastCanary := Rollout{CanaryPassed: true}
	afterBatch := func(h health) progress { return progress{pending: true, succeeded: true, health: h} }
	othersOffline := func(h health) progress { return progress{succeeded: true, offline: true, health: h} }
	failures := func(n int) progress { return progress{pending: true, failed: true, failures: n} }
	canary := func(n int) Rollout { return Rollout{Policy: api.RolloutPolicy{Canary: &n}} }
	for _, tt := range []struct {
		name     string
		rollout  Rollout
		progress progress
		// want is the next state, then "start N" if nodes are started (N is the size of
		// the new batch, or 0 to continue the current one), then "on_failure" if the
		// failure policy applies.
		want string
	}{
		{"canary first", Rollout{}, progress{pending: true}, "running start 1"},
		{"no canary", canary(0), progress{pending: true}, "running start 10"},
		{"canary above max_parallel", canary(50), progress{pending: true}, "running start 10"},
		{"batch has room", Rollout{BatchRemaining: 3}, progress{pending: true, updating: true}, "running start 0"},
		{"batch is full", pastCanary, progress{pending: true, updating: true}, "running"},
		{"health unconfirmed", pastCanary, afterBatch(health{healthy: 9, unconfirmed: 1}), "running"},
		{"canary passed", Rollout{}, afterBatch(health{healthy: 1}), "running start 10"},
		{"canary went offline", Rollout{}, afterBatch(health{wentOffline: 1}), "running start 1"},
		{"two canaries went offline", Rollout{}, afterBatch(health{wentOffline: 2}), "paused"},
		{"minority went offline", pastCanary, afterBatch(health{healthy: 8, wentOffline: 2}), "running start 10"},
		{"majority went offline", pastCanary, afterBatch(health{healthy: 2, wentOffline: 8}), "paused"},
		{"canary failed", Rollout{}, failures(1), "paused on_failure"},
		{"failed canary skipped", Rollout{}, failures(0), "running start 1"},
		{"below failure limit", pastCanary, failures(2), "running start 10"},
		{"at failure limit", pastCanary, failures(3), "paused on_failure"},
		{"all failed", pastCanary, progress{failed: true, failures: 2}, "failed on_failure"},
		{"last batch", pastCanary, progress{succeeded: true, health: health{unconfirmed: 1}}, "completed"},
		{"others offline, health unconfirmed", pastCanary, othersOffline(health{unconfirmed: 1}), "running"},
		{"others offline, canary went offline", Rollout{}, othersOffline(health{wentOffline: 1}), "running"},
		{"others offline, canary passed", Rollout{}, othersOffline(health{healthy: 1}), "completed"},
		{"all offline", Rollout{}, progress{offline: true}, "running"},
		{"nothing to roll back", Rollout{RollbackOf: 2}, progress{offline: true}, "completed"},
	} {
		r := tt.rollout
		r.Size, r.Policy = 100, r.Policy.Merge(api.RolloutPolicy{MaxFailures: 3}).WithDefaults()
		d := decide(r, tt.progress)
		got := string(d.state)
		if d.start {
			got += fmt.Sprint(" start ", d.newBatch)
		}
		if d.failed {
			got += " on_failure"
		}
		if got != tt.want {
			t.Errorf("%s: decide() = %q, want %q", tt.name, got, tt.want)
		}
	}
}

func TestGroupFailures(t *testing.T) {
	failed := []api.RolloutNode{
		{Node: "a", Message: "exited with code 1\nlog line"},
		{Node: "b", Message: "exited with code 137"},
	}
	for i := range 7 {
		failed = append(failed, api.RolloutNode{Node: fmt.Sprint("n", i), Message: fmt.Sprintf(
			"n%d: container 3f9a0c11d2e%[1]d: dial 10.0.0.%[1]d:80 timed out after 1m%[1]d.5s", i)})
	}
	want := []api.FailureGroup{
		{Cause: failed[2].Message, Count: 7, Nodes: strings.Fields("n0 n1 n2 n3 n4")},
		{Cause: "exited with code 1", Count: 1, Nodes: []string{"a"}},
		{Cause: "exited with code 137", Count: 1, Nodes: []string{"b"}},
	}
	if got := GroupFailures(failed); !reflect.DeepEqual(got, want) {
		t.Errorf("GroupFailures() = %+v, want %+v", got, want)
	}
	for i := range 20 {
		failed = append(failed, api.RolloutNode{Message: fmt.Sprint("error ", i)})
	}
	if got := len(GroupFailures(failed)); got != maxCauses {
		t.Errorf("got %d groups, want %d", got, maxCauses)
	}
}
