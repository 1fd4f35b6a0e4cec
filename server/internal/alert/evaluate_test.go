package alert

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// Each timeline has one character per evaluation: failing (x), healthy (.),
// unknown (?) or obsolete (-). The rule's delay before firing is four evaluation
// intervals. Timelines are separated by spaces and belong to nodes a, b and c. Each
// expected alert change is "INDEX STATE [NODES]", where INDEX is the zero-based
// position in the timeline.
func TestEvaluate(t *testing.T) {
	statuses := map[byte]status{'x': failing, '.': healthy, '?': unknown, '-': obsolete}
	for _, tt := range []struct{ name, timelines, want string }{
		{"brief failures", "xxxx.xxxx.", ""},
		{"fires and resolves once", "xxxxxxx.......", "4 firing [a]; 11 resolved [a]"},
		{"flapping", "xxxxx....x....x", "4 firing [a]"},
		{"unknown restarts the delay", "xxx???xxxxx", "10 firing [a]"},
		{"unknown does not resolve", "xxxxx..??????..", "4 firing [a]"},
		{"obsolete", "xxxxx-", "4 firing [a]; 5 resolved [a]"},
		{"grouped", "xxxxxxxx .xxxxxxx ..xxxxxx", "6 firing [a b c]"},
		{"bounded group wait", "xxxxxxxxx ..xxxxxxx ....xxxxx", "6 firing [a b]; 8 firing [c]"},
		{"brief failure is not grouped", "xxxxxxx ..xxx..", "5 firing [a]"},
		{"partial recovery", "xxxxx....... xxxxxxx.....", "4 firing [a b]; 9 firing [b]; 11 resolved [a b]"},
		{"relapse", "xxxxx.....xxxxx xxxxxxxxxxxxxxx", "4 firing [a b]; 9 firing [b]; 14 firing [a]"},
	} {
		var got []string
		var state timers
		var changed []storedAlert
		s := snapshot{now: time.Unix(0, 0), delay: 4 * Interval, findings: map[target]finding{}}
		timelines := strings.Fields(tt.timelines)
		for step := range len(timelines[0]) {
			for i, timeline := range timelines {
				name := "abc"[i : i+1]
				s.findings[target{ID: name}] = finding{status: statuses[timeline[step]], node: name}
			}
			changed, state = evaluate(s, state)
			for _, r := range changed {
				r = r.withDescription(nodeOffline{})
				got = append(got, fmt.Sprintf("%d %s %v", step, r.State, r.Nodes))
				s.firing = slices.DeleteFunc(s.firing, func(old storedAlert) bool {
					return old.FiredAt.Equal(r.FiredAt)
				})
				if r.State == api.AlertFiring {
					s.firing = append(s.firing, r)
				}
			}
			s.now = s.now.Add(Interval)
		}
		if got := strings.Join(got, "; "); got != tt.want {
			t.Errorf("%s: changes = %q, want %q", tt.name, got, tt.want)
		}
	}
}

func TestLargeOutageIsOneShortMessagePerApp(t *testing.T) {
	s := snapshot{now: time.Unix(0, 0), findings: map[target]finding{
		{App: "wiki", ID: "1"}: {status: failing, node: "web"},
	}}
	for i := range 10_000 {
		name := fmt.Sprint("web-", i)
		s.findings[target{App: "shop", ID: name}] = finding{status: failing, node: name}
	}
	changed, _ := evaluate(s, timers{})
	if len(changed) != 2 {
		t.Fatalf("got %d alerts, want 2", len(changed))
	}
	m := message(changed[0].withDescription(appUnhealthy{}).Alert)
	if m.Title != "App shop is unhealthy on 10000 nodes" || m.Path != "/apps/shop" ||
		!strings.Contains(m.Body, "and 9990 more") {
		t.Errorf("message = %.300v, want a summary of 10000 nodes", m)
	}
}
