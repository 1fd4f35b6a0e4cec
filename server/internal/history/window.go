package history

import (
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// defaultPoints is the approximate number of values that the default step yields.
const defaultPoints = 240

var defaultSteps = []int64{
	30, minute, 2 * minute, 3 * minute, 5 * minute, 6 * minute, 10 * minute, 15 * minute, 30 * minute, hour,
}

// timeRange returns the requested range in Unix seconds, limited to the retention
// period. It returns [api.Invalid] if the whole range is outside that period.
func timeRange(r api.MetricsRange, now time.Time) (from, to int64, err error) {
	to = now.Unix() + 1 // include a sample from this second
	if !r.Until.IsZero() {
		to = min(to, r.Until.Add(time.Second-1).Unix())
	}
	from = to - hour
	if !r.Since.IsZero() {
		from = r.Since.Unix()
	}
	if from = max(from, now.Unix()-hourlyLevel.retention); from >= to {
		return 0, 0, api.Errorf(api.Invalid, "the time range must overlap the last 30 days")
	}
	return from, to, nil
}

// levelFor returns the highest storage resolution whose retention period still
// covers the given time.
func levelFor(from int64, now time.Time) level {
	if from >= now.Unix()-rawLevel.retention {
		return rawLevel
	}
	return hourlyLevel
}

// A window is the time axis of a response: the range [start, end) in Unix seconds,
// divided into steps of equal length. A series has one value for each step.
type window struct {
	level            level
	start, end, step int64
}

// newWindow returns the window that covers [from, to). If step is 0, it chooses a
// step of at least maxGap, the longest expected time between samples. Steps are
// aligned to the Unix epoch, so that past values do not change as the range moves.
func newWindow(from, to, step, maxGap int64, now time.Time) window {
	if step == 0 {
		step = defaultStep(max(maxGap, (to-from)/(defaultPoints+1)))
	}
	step = max(step, (to-from)/(api.MaxMetricPoints-2)+1) // alignment can add two values
	step = roundUp(step, rawLevel.resolution)
	l := levelFor(roundDown(from, step), now)
	step = roundUp(step, l.resolution)
	return window{l, roundDown(from, step), roundUp(to, step), step}
}

func defaultStep(atLeast int64) int64 {
	for _, step := range defaultSteps {
		if step >= atLeast {
			return step
		}
	}
	return roundUp(atLeast, hour)
}

// between returns the sorted points that are in [from, to).
func between(points []point, from, to int64) []point {
	first, _ := searchPoints(points, from)
	n, _ := searchPoints(points[first:], to)
	return points[first : first+n]
}

// series averages sorted points by step and returns one series per column.
func (w window) series(nodeName string, key seriesKey, points []point) (series []api.MetricSeries) {
	for i, c := range key.columns() {
		values := make([]*float64, (w.end-w.start)/w.step)
		for j := range values {
			from := w.start + int64(j)*w.step
			if v := mean(between(points, from, from+w.step), i); v != missing {
				values[j] = new(float64(v) / c.scale)
			}
		}
		series = append(series, api.MetricSeries{
			Metric: c.metric, Node: nodeName, App: key.appOrDeployment, Service: key.service, Replica: key.replica,
			Values: values,
		})
	}
	return series
}

// response returns a response that has no series yet.
func (w window) response() api.MetricsHistory {
	return api.MetricsHistory{
		Start: time.Unix(w.start, 0).UTC(), StepS: int(w.step), Series: []api.MetricSeries{},
	}
}
