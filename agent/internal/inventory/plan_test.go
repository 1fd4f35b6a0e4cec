package inventory

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/agent/internal/kubewatch"
	"github.com/beckon-fleet/beckon/api"
)

func TestDiff(t *testing.T) {
	a, b, c, d := podKey("a"), podKey("b"), podKey("c"), podKey("d")
	got := diff(kubewatch.Resources{b: "1", c: "1", d: "1"}, kubewatch.Resources{a: "1", b: "2", c: "1"})
	if want := []change{{d, ""}, {a, "1"}, {b, "2"}}; !slices.Equal(got, want) {
		t.Errorf("diff() = %v, want %v", got, want)
	}
}

func TestSplit(t *testing.T) {
	tests := []struct {
		name  string
		sizes []int
		want  []int // length of each batch
	}{
		{"empty", nil, nil},
		{"by count", slices.Repeat([]int{1}, 1001), []int{500, 500, 1}},
		{"by size", []int{900, 900, 900}, []int{2, 1}},
		{"oversized change", []int{1, 5000, 1}, []int{1, 1, 1}},
		{"deletions", make([]int, 40), []int{28, 12}},
	}
	for _, tt := range tests {
		var changes []change
		for _, size := range tt.sizes {
			changes = append(changes, change{podKey("a"), strings.Repeat("x", size)})
		}
		var got []int
		for _, batch := range split(changes, 2000) {
			got = append(got, len(batch))
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("%s: split() has batches of %v, want %v", tt.name, got, tt.want)
		}
	}
}

func TestCheckLimitsCountsResources(t *testing.T) {
	resources := make(kubewatch.Resources, api.MaxInventoryResources+1)
	for i := range api.MaxInventoryResources {
		resources[podKey(fmt.Sprint(i))] = "{}"
	}
	if err := checkLimits(resources); err != nil {
		t.Errorf("checkLimits() at the limit = %v", err)
	}
	if resources[podKey("extra")] = "{}"; checkLimits(resources) == nil {
		t.Error("checkLimits() above the limit = nil")
	}
}
