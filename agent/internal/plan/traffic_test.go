package plan

import (
	"fmt"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/agent/internal/desired"
	"github.com/beckon-fleet/beckon/api"
)

// When a deploy moves all routes of a service port to one other port, the old port
// becomes an alias of the new one. Existing aliases remain only if no route changes.
func TestAliases(t *testing.T) {
	// routes is a comma-separated list of "HOST SERVICE PORT".
	revision := func(routes string) *desired.Revision {
		services := map[string]api.Service{}
		for route := range strings.SplitSeq(routes, ",") {
			var r api.Route
			var name string
			fmt.Sscan(route, &r.Host, &name, &r.Port)
			services[name] = api.Service{Routes: append(services[name].Routes, r)}
		}
		return &desired.Revision{Spec: api.AppSpec{Services: services}}
	}
	earlier := []desired.Alias{{From: desired.ServicePort{Service: "old", Port: 1}}}
	for _, c := range []struct{ before, after, want string }{
		{"a web 80", "a web 80", "[{{old 1} { 0}}]"},
		{"a web 80, b web 80", "a front 81, b front 81", "[{{web 80} {front 81}}]"},
		{"a web 80, b web 90", "a web 81, b web 90", "[{{web 80} {web 81}}]"},
		{"a web 80", "a web 81", "[]"},
		{"a web 80", "b front 80", "[]"},
		{"a web 80, b web 80", "a front 80, b web 80", "[]"},
		{"a web 80, b web 80", "a front 80, b admin 80", "[]"},
	} {
		app := desired.App{Current: revision(c.before), Pending: revision(c.after), Aliases: earlier}
		if got := fmt.Sprint(Aliases(app)); got != c.want {
			t.Errorf("Aliases() from %q to %q = %s, want %s", c.before, c.after, got, c.want)
		}
	}
}
