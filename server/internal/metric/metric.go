// Package metric stands between the server and Prometheus: it counts what passes, and
// writes down what a scrape has found.
package metric

import (
	"fmt"
	"log/slog"
	"net/http"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// writeTimeout is how long one answer may take.
const writeTimeout = 30 * time.Second

// Registry is what this process counts by itself.
type Registry struct {
	requests *prometheus.CounterVec
	took     *prometheus.HistogramVec
	runtime  []prometheus.Collector
	log      *slog.Logger
}

// New begins to count.
func New(log *slog.Logger) *Registry {
	return &Registry{
		log:     log,
		runtime: []prometheus.Collector{collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{})},
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "beckon_http_requests_total", Help: "Requests that were answered, by call and status.",
		}, []string{"route", "status"}),
		took: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "beckon_http_request_duration_seconds", Help: "How long requests took; of streams and polls, how long they lasted.",
			Buckets: []float64{.001, .005, .025, .1, .5, 2.5, 10, 60},
		}, []string{"route"}),
	}
}

// ObserveRequest takes in a request. There are few calls: a path, which may be anything, is none.
func (p *Registry) ObserveRequest(call string, status int, took time.Duration) {
	p.requests.WithLabelValues(call, strconv.Itoa(status)).Inc()
	p.took.WithLabelValues(call).Observe(took.Seconds())
}

// ServeScrape answers a scrape with what was found, and what the process counts, in the form
// that is asked for. What cannot be written is left out, and logged.
func (p *Registry) ServeScrape(w http.ResponseWriter, r *http.Request, found *Snapshot) error {
	now := prometheus.NewRegistry() // a second one beside it would have all of it sorted twice
	for _, one := range append([]prometheus.Collector{p.requests, p.took, found.all}, p.runtime...) {
		if err := now.Register(one); err != nil {
			return fmt.Errorf("register metrics: %w", err)
		}
	}
	if err := http.NewResponseController(w).SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
		slog.Debug("write deadline not set", "err", err)
	}
	promhttp.HandlerFor(now, promhttp.HandlerOpts{
		EnableOpenMetrics: true, ErrorHandling: promhttp.ContinueOnError, ErrorLog: slog.NewLogLogger(p.log.Handler(), slog.LevelError),
	}).ServeHTTP(w, r)
	return nil
}
