package secret

import (
	"slices"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

// Programs disagree on which of two duplicate variables wins, so there must be
// no duplicates.
func TestEnvironment(t *testing.T) {
	t.Parallel()
	got := environment([]string{"PATH=/bin", "PASSWORD=own", "PASS=own", "PASSWORD=own again", "odd"}, []api.SecretSet{
		{Values: map[string]string{"PASSWORD": "earlier", "USER": "db"}},
		{Values: map[string]string{"PASSWORD": "a=b\n'\"$X\\", "EMPTY": ""}},
	})
	slices.Sort(got)
	want := []string{"EMPTY=", "PASS=own", "PASSWORD=a=b\n'\"$X\\", "PATH=/bin", "USER=db", "odd"}
	if !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

func TestIsUser(t *testing.T) {
	t.Parallel()
	for name, ids := range map[string][]int{"root": {0}, "0": {0}, "12345": {12345}, "": nil, "nobody-here": nil} {
		for _, uid := range []int{0, 1, 12345} {
			if got := isUser(name, uid); got != slices.Contains(ids, uid) {
				t.Errorf("isUser(%q, %d) = %t", name, uid, got)
			}
		}
	}
}
