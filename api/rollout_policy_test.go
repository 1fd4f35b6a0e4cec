package api_test

import (
	"reflect"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

func TestBatchSize(t *testing.T) {
	for _, tc := range []struct {
		maxParallel string
		nodes, want int
	}{{"", 0, 1}, {"", 10, 1}, {"", 11, 2}, {"100%", 7, 7}, {"3", 5000, 3}} {
		if got := (api.RolloutPolicy{MaxParallel: tc.maxParallel}).BatchSize(tc.nodes); got != tc.want {
			t.Errorf("BatchSize(%d) with %q = %d, want %d", tc.nodes, tc.maxParallel, got, tc.want)
		}
	}
}

func TestRolloutPolicyKeepsExplicitZeros(t *testing.T) {
	stored := api.RolloutPolicy{Canary: new(2), MaxParallel: "5", MinHealthyS: new(0)}
	got := stored.Merge(api.RolloutPolicy{Canary: new(0)}).WithDefaults()
	want := api.RolloutPolicy{
		Canary: new(0), MaxParallel: "5", MaxFailures: 1, OnFailure: api.OnFailurePause, MinHealthyS: new(0),
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("policy = %+v, want %+v", got, want)
	}
}
