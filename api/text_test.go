package api

import "testing"

func TestJoinNames(t *testing.T) {
	names := []string{"a", "b", "c"}
	for _, tt := range []struct {
		total, limit int
		want         string
	}{
		{3, 3, "a, b, c"},
		{3, 2, "a, b and 1 more"},
		{10, 5, "a, b, c and 7 more"},
		{10, 2, "a, b and 8 more"},
	} {
		if got := JoinNames(names, tt.total, tt.limit); got != tt.want {
			t.Errorf("JoinNames(%q, %d, %d) = %q, want %q", names, tt.total, tt.limit, got, tt.want)
		}
	}
}
