package chart

import (
	"slices"
	"testing"
	"time"
)

func TestMissingValuesLeaveGaps(t *testing.T) {
	start := time.Unix(0, 0)
	c := New(Spec{Unit: Percent, Capacity: 100, Start: start, Step: time.Minute, Series: []Series{
		{Name: "empty", Values: make([]*float64, 5)},
		{Name: "cpu", Values: []*float64{new(0.0), new(50.0), nil, new(100.0), nil}},
	}})
	if len(c.Lines) != 1 {
		t.Fatalf("Lines = %v, want only the series that has data", c.Lines)
	}
	if got, want := c.Lines[0].Stroke, "M0 200L0 200L250 100M750 0L750 0"; got != want {
		t.Errorf("Stroke = %q, want %q", got, want)
	}
	if got, want := c.Lines[0].Values, []string{"0%", "50%", "", "100%", ""}; !slices.Equal(got, want) {
		t.Errorf("Values = %q, want %q", got, want)
	}
	if got, want := c.XTicks[4], start.Add(4*time.Minute); !got.Equal(want) {
		t.Errorf("last time tick = %v, want %v", got, want)
	}
}

func TestAxisCoversPeakWithRoundTicks(t *testing.T) {
	for _, tt := range []struct {
		unit           Unit
		capacity, peak float64
		want           string
	}{
		{Percent, 0, 0, "4%"},
		{Percent, 0, 37, "40%"},
		{Percent, 0, 100, "100%"},
		{Cores, 0, 0.13, "0.2 cores"},
		{Bytes, 0, 300 << 20, "512 MiB"},
		{Bytes, 24 << 30, 1 << 30, "24 GiB"},
		{Bytes, 8 << 30, 9 << 30, "16 GiB"}, // the node used to have more memory
	} {
		c := New(Spec{Unit: tt.unit, Capacity: tt.capacity, Series: []Series{{Values: []*float64{&tt.peak}}}})
		if got := c.YTicks[0]; got != tt.want {
			t.Errorf("top tick for peak %v = %q, want %q", tt.peak, got, tt.want)
		}
	}
}

func TestMarkersAlignWithTheirStep(t *testing.T) {
	spec := Spec{Start: time.Unix(0, 0), Step: time.Minute, Series: []Series{{Values: make([]*float64, 5)}}}
	for _, s := range []int64{-1, 90, 299, 300} {
		spec.Markers = append(spec.Markers, Marker{At: time.Unix(s, 0)})
	}
	if got, want := New(spec).MarkerPath, "M250 0v200M1000 0v200"; got != want {
		t.Errorf("MarkerPath = %q, want %q", got, want)
	}
}
