package metric

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Family describes a metric: its name, help text, type and label names.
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

// WithLabels returns a copy of f with additional label names.
func (f Family) WithLabels(labels ...string) Family {
	return newFamily(f.name, f.help, f.kind, append(f.labels[:len(f.labels):len(f.labels)], labels...))
}

// Snapshot holds the samples collected for one scrape. The zero value is empty.
type Snapshot struct{ samples collector }

// Add adds a sample. It takes one label value for each label of family.
func (s *Snapshot) Add(family Family, value float64, labelValues ...string) {
	sample, err := prometheus.NewConstMetric(family.desc, family.kind, value, labelValues...)
	if err != nil {
		sample = prometheus.NewInvalidMetric(family.desc, err)
	}
	s.samples = append(s.samples, sample)
}

// AddTime adds a timestamp in Unix seconds, unless at is nil.
func (s *Snapshot) AddTime(family Family, at *time.Time, labelValues ...string) {
	if at != nil {
		s.Add(family, float64(at.UnixMilli())/1000, labelValues...)
	}
}

// AddOptional adds a sample, unless value is nil.
func AddOptional[N int | int64 | float64](s *Snapshot, family Family, value *N, labelValues ...string) {
	if value != nil {
		s.Add(family, float64(*value), labelValues...)
	}
}

type collector []prometheus.Metric

// Describe sends nothing. That makes the collector unchecked, which allows
// label names to vary within a family.
func (collector) Describe(chan<- *prometheus.Desc) {}

// Collect implements [prometheus.Collector].
func (c collector) Collect(ch chan<- prometheus.Metric) {
	for _, sample := range c {
		ch <- sample
	}
}
