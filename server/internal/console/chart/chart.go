// Package chart lays out time series as line charts, without I/O.
package chart

import (
	"encoding/json"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/server/internal/bytesize"
	"github.com/dustin/go-humanize"
)

// Size of the SVG view box. The browser stretches it to the available space.
const width, height = 1000, 200

// intervals is the number of spaces between the ticks of each axis.
const intervals = 4

// Unit determines how values are formatted.
type Unit int

// Supported units.
const (
	Percent Unit = iota
	Bytes
	Cores
	PerSecond
	Milliseconds
)

// Format returns v with its unit, such as "1.5 GiB".
func (u Unit) Format(v float64) string {
	switch u {
	case Bytes:
		return bytesize.Format(int64(v))
	case Cores:
		return humanize.FtoaWithDigits(v, 3) + " cores"
	case PerSecond:
		if v >= 1 {
			return humanize.FtoaWithDigits(v, 1) + "/s"
		}
		return humanize.FtoaWithDigits(v, 3) + "/s"
	case Milliseconds:
		return humanize.FtoaWithDigits(v, 1) + " ms"
	}
	return humanize.FtoaWithDigits(v, 1) + "%"
}

// axisMax returns an upper bound for peak that gives round tick values.
func (u Unit) axisMax(peak float64) float64 {
	step := max(peak/intervals, 1)
	switch u {
	case Bytes:
		return intervals * math.Exp2(math.Ceil(math.Log2(step)))
	case Cores, PerSecond:
		step = max(peak/intervals, 0.01)
	}
	magnitude := math.Pow(10, math.Floor(math.Log10(step)))
	for _, factor := range []float64{1, 2, 2.5, 5} {
		if factor*magnitude >= step {
			return intervals * factor * magnitude
		}
	}
	return intervals * 10 * magnitude
}

// Series is a sequence of evenly spaced values. A nil value means no data.
type Series struct {
	Name   string
	Values []*float64
}

// Spec is the input of [New]. All series must have the same length.
type Spec struct {
	Title     string
	Unit      Unit
	Capacity  float64 // top of the vertical axis; 0 fits the axis to the data
	Start     time.Time
	Step      time.Duration
	Series    []Series
	Markers   []Marker // those outside the time range are not drawn
	EmptyText string   // replaces the default explanation for a chart without data
}

// Marker is an event to draw as a vertical line.
type Marker struct {
	At    time.Time
	Label string
}

// Chart is ready to be rendered. It has no lines if there is no data.
type Chart struct {
	Spec
	YTicks []string    // evenly spaced, from top to bottom
	XTicks []time.Time // evenly spaced
	Peak   string
	Lines  []Line

	MarkerPath   string           // SVG path of all markers
	markerLabels map[int][]string // by the index of the step that contains them
}

// Line is the drawing of one series.
type Line struct {
	Name   string   `json:"name"`
	Values []string `json:"values"` // formatted; empty where there is no data
	Stroke string   `json:"-"`      // SVG path of the line
	Area   string   `json:"-"`      // SVG path of the area below the line
}

// New lays out a chart. Lines are interrupted where data is missing.
func New(spec Spec) Chart {
	c := Chart{Spec: spec}
	var peak float64
	var points int
	for _, s := range spec.Series {
		points = len(s.Values)
		for _, v := range s.Values {
			if v != nil {
				peak = max(peak, *v)
			}
		}
	}
	top := spec.Capacity
	if top == 0 || peak > top {
		top = spec.Unit.axisMax(peak)
	}
	c.Peak = spec.Unit.Format(peak)
	span := time.Duration(points-1) * spec.Step
	for i := range intervals + 1 {
		c.YTicks = append(c.YTicks, spec.Unit.Format(top*float64(intervals-i)/intervals))
		c.XTicks = append(c.XTicks, spec.Start.Add(span*time.Duration(i)/intervals))
	}
	for _, s := range spec.Series {
		if line := draw(s, spec.Unit, top); line.Stroke != "" {
			c.Lines = append(c.Lines, line)
		}
	}
	c.drawMarkers(points)
	return c
}

func (c *Chart) drawMarkers(points int) {
	c.markerLabels = map[int][]string{}
	for _, m := range c.Markers {
		if offset := m.At.Sub(c.Start); offset >= 0 && offset < time.Duration(points)*c.Step {
			i := int(offset / c.Step)
			c.markerLabels[i] = append(c.markerLabels[i], m.Label)
			c.MarkerPath += fmt.Sprintf("M%d 0v%d", i*width/max(points-1, 1), height)
		}
	}
}

func draw(s Series, unit Unit, top float64) Line {
	var stroke, area strings.Builder
	values, last := make([]string, len(s.Values)), len(s.Values)-1
	for i, v := range s.Values {
		if v == nil {
			continue
		}
		values[i] = unit.Format(*v)
		x, y := i*width/max(last, 1), height-int(math.Round(*v/top*height))
		if i == 0 || s.Values[i-1] == nil {
			// Start a new segment. The code below adds a line to the same point, so that
			// an isolated value is drawn as a dot.
			fmt.Fprintf(&stroke, "M%d %d", x, y)
			fmt.Fprintf(&area, "M%d %d", x, height)
		}
		fmt.Fprintf(&stroke, "L%d %d", x, y)
		fmt.Fprintf(&area, "L%d %d", x, y)
		if i == last || s.Values[i+1] == nil {
			fmt.Fprintf(&area, "V%dZ", height)
		}
	}
	return Line{Name: s.Name, Values: values, Stroke: stroke.String(), Area: area.String()}
}

// MultiDay reports whether the time axis needs dates rather than times of day.
func (c Chart) MultiDay() bool { return c.XTicks[intervals].Sub(c.Start) > 48*time.Hour }

// TooltipData returns the JSON from which the browser shows hover values. Times
// are in milliseconds.
func (c Chart) TooltipData() (string, error) {
	data, err := json.Marshal(map[string]any{
		"start": c.Start.UnixMilli(), "step": c.Step.Milliseconds(), "lines": c.Lines, "markers": c.markerLabels,
	})
	return string(data), err
}
