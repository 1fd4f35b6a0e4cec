package history

import (
	"reflect"
	"testing"
)

func FuzzDecode(f *testing.F) {
	c := newChunk()
	c.put(seriesKey{}, point{1_800_000_030, [3]int64{10000, 0, missing}})
	c.put(seriesKey{}, point{1_800_000_000, [3]int64{missing, 1 << 43, 7}})
	c.put(seriesKey{"shop", "web", 2}, point{1_800_000_000, [3]int64{1, 2}})
	data := c.encode()
	if got, err := decode(data, anySeries); err != nil || !reflect.DeepEqual(got, c.series) {
		f.Errorf("decode() = %v, %v; want %v", got, err, c.series)
	}
	for n := range data {
		f.Add(data[:n+1])
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		want, err := decode(data, anySeries)
		if err != nil {
			return
		}
		got, err := decode((&chunk{series: want}).encode(), anySeries)
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("round trip = %v, %v; want %v", got, err, want)
		}
	})
}
