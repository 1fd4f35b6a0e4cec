package metric

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Family is all that has one name.
type Family struct {
	name, help string
	kind       prometheus.ValueType
	labels     []string
	desc       *prometheus.Desc
}

func gauge(name, help string, labels ...string) Family {
	return newFamily(name, help, prometheus.GaugeValue, labels)
}

func counter(name, help string, labels ...string) Family {
	return newFamily(name, help, prometheus.CounterValue, labels)
}

func newFamily(name, help string, kind prometheus.ValueType, labels []string) Family {
	return Family{name, help, kind, labels, prometheus.NewDesc(name, help, labels, nil)}
}

// WithLabels is the same family with more labels, which others of it lack.
func (f Family) WithLabels(labels ...string) Family {
	return newFamily(f.name, f.help, f.kind, append(f.labels[:len(f.labels):len(f.labels)], labels...))
}

// Snapshot is what one scrape has found.
type Snapshot struct{ all collector }

// Add adds a value, with a word for each label of its family.
func (f *Snapshot) Add(to Family, value float64, words ...string) {
	one, err := prometheus.NewConstMetric(to.desc, to.kind, value, words...)
	if err != nil {
		one = prometheus.NewInvalidMetric(to.desc, err)
	}
	f.all = append(f.all, one)
}

// AddTime adds a moment, unless it is not known.
func (f *Snapshot) AddTime(to Family, at *time.Time, words ...string) {
	if at != nil {
		f.Add(to, float64(at.UnixMilli())/1000, words...)
	}
}

// AddOptional adds a number, unless it is not known.
func AddOptional[N int | int64 | float64](f *Snapshot, to Family, value *N, words ...string) {
	if value != nil {
		f.Add(to, float64(*value), words...)
	}
}

type collector []prometheus.Metric

// Describe says nothing beforehand: what is found may have any labels.
func (collector) Describe(chan<- *prometheus.Desc) {}

// Collect hands over all of it.
func (c collector) Collect(to chan<- prometheus.Metric) {
	for _, one := range c {
		to <- one
	}
}
