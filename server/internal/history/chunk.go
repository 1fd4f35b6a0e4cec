package history

import (
	"cmp"
	"encoding/binary"
	"errors"
	"maps"
	"slices"

	"github.com/beckon-fleet/beckon/api"
)

// maxSeries limits the series in a chunk. It leaves room for the node itself and
// for every reported instance to be replaced once.
const maxSeries = 1 + 2*api.MaxInstances

// A column is one metric of a series. Its values are stored as integers, after
// being multiplied by scale.
type column struct {
	metric string
	scale  float64
}

var (
	nodeColumns = []column{
		{api.MetricCPUPct, 100}, {api.MetricMemUsed, 1.0 / 1024}, {api.MetricDiskUsed, 1.0 / 1024},
	}
	instanceColumns = []column{{api.MetricCPUCores, 10000}, {api.MetricMemBytes, 1.0 / 1024}}
)

// seriesKey identifies an instance on a node. The zero value is the node itself.
type seriesKey struct {
	// appOrDeployment is the app name. For samples that are not stored yet (see
	// [buffer]), it is the unverified deployment ID that the agent reported.
	appOrDeployment string
	service         string
	replica         int
}

func (k seriesKey) columns() []column {
	if k.appOrDeployment == "" {
		return nodeColumns
	}
	return instanceColumns
}

func (k seriesKey) compare(other seriesKey) int {
	return cmp.Or(cmp.Compare(k.appOrDeployment, other.appOrDeployment), cmp.Compare(k.service, other.service),
		cmp.Compare(k.replica, other.replica))
}

// missing marks a value that was not measured.
const missing = -1

type point struct {
	at     int64    // Unix seconds
	values [3]int64 // by column
}

// A chunk holds the series of one node for one period.
type chunk struct {
	intervalS int64                 // longest sampling interval
	series    map[seriesKey][]point // sorted by time
}

func newChunk() *chunk { return &chunk{series: map[seriesKey][]point{}} }

// put adds a point, replacing any with the same time. It reports false if the
// series is new and the chunk is full.
func (c *chunk) put(key seriesKey, p point) bool {
	points := c.series[key]
	if points == nil && key.appOrDeployment != "" && len(c.series) >= maxSeries {
		return false
	}
	if i, found := searchPoints(points, p.at); found {
		points[i] = p
	} else {
		c.series[key] = slices.Insert(points, i, p)
	}
	return true
}

func searchPoints(points []point, at int64) (index int, found bool) {
	return slices.BinarySearchFunc(points, at, func(p point, at int64) int { return cmp.Compare(p.at, at) })
}

func sortedKeys(series map[seriesKey][]point) []seriesKey {
	return slices.SortedFunc(maps.Keys(series), seriesKey.compare)
}

// mean returns the rounded average of a column, or missing if it has no values.
func mean(points []point, column int) int64 {
	var sum, n int64
	for _, p := range points {
		if v := p.values[column]; v != missing {
			sum, n = sum+v, n+1
		}
	}
	if n == 0 {
		return missing
	}
	return (sum + n/2) / n
}

const formatVersion = 1

// encode returns the format version followed by the app, service, replica and
// points of each series. Numbers are varints, and other fields are prefixed with
// their length in bytes. A point is stored as its difference from the previous one.
func (c *chunk) encode() []byte {
	data := []byte{formatVersion}
	var deltas []byte
	for _, key := range sortedKeys(c.series) {
		deltas = deltas[:0]
		var previous point
		for _, p := range c.series[key] {
			deltas = binary.AppendVarint(deltas, p.at-previous.at)
			for i := range key.columns() {
				deltas = binary.AppendVarint(deltas, p.values[i]-previous.values[i])
			}
			previous = p
		}
		data = appendField(data, []byte(key.appOrDeployment))
		data = appendField(data, []byte(key.service))
		data = binary.AppendVarint(data, int64(key.replica))
		data = appendField(data, deltas)
	}
	return data
}

func appendField(data, field []byte) []byte {
	return append(binary.AppendVarint(data, int64(len(field))), field...)
}

var errMalformed = errors.New("malformed metrics chunk")

// decode reverses [chunk.encode] for the series whose keys satisfy match.
func decode(data []byte, match func(seriesKey) bool) (map[seriesKey][]point, error) {
	if len(data) == 0 || data[0] != formatVersion {
		return nil, errMalformed
	}
	series := map[seriesKey][]point{}
	for r := (reader{data: data[1:]}); len(r.data) > 0; {
		key := seriesKey{string(r.field()), string(r.field()), int(r.varint())}
		deltas := reader{data: r.field()}
		if match(key) {
			series[key] = deltas.points(len(key.columns()))
		}
		if r.failed || deltas.failed {
			return nil, errMalformed
		}
	}
	return series, nil
}

// reader consumes encoded values. After a failure, it is empty and returns zeros.
type reader struct {
	data   []byte
	failed bool
}

func (r *reader) varint() int64 {
	v, n := binary.Varint(r.data)
	if n <= 0 {
		*r = reader{failed: true}
		return 0
	}
	r.data = r.data[n:]
	return v
}

func (r *reader) field() (field []byte) {
	n := r.varint()
	if n < 0 || n > int64(len(r.data)) {
		*r = reader{failed: true}
		return nil
	}
	field, r.data = r.data[:n], r.data[n:]
	return field
}

func (r *reader) points(columns int) (points []point) {
	var p point
	for len(r.data) > 0 {
		p.at += r.varint()
		for i := range columns {
			p.values[i] += r.varint()
		}
		points = append(points, p)
	}
	return points
}
