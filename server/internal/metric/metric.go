// Package metric defines the server's Prometheus metrics and serves scrapes.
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

// writeTimeout limits the time to write a scrape response.
const writeTimeout = 30 * time.Second

// Registry holds the metrics that accumulate in this process: HTTP requests and
// Go runtime statistics. Other metrics are read into a [Snapshot] on each
// scrape.
type Registry struct {
	requests *prometheus.CounterVec
	duration *prometheus.HistogramVec
	runtime  []prometheus.Collector
	log      *slog.Logger
}

// New returns a Registry that reports scrape errors to log.
func New(log *slog.Logger) *Registry {
	return &Registry{
		log: log,
		runtime: []prometheus.Collector{
			collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
		},
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "beckon_http_requests_total", Help: "Completed HTTP requests, by route and status.",
		}, []string{"route", "status"}),
		duration: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "beckon_http_request_duration_seconds",
			Help:    "Duration of HTTP requests, including streams and long polls.",
			Buckets: []float64{.001, .005, .025, .1, .5, 2.5, 10, 60},
		}, []string{"route"}),
	}
}

// ObserveRequest records a completed request. To bound the number of series,
// route must be a pattern such as "GET /api/v1/nodes/{node}", not a request
// path.
func (m *Registry) ObserveRequest(route string, status int, duration time.Duration) {
	m.requests.WithLabelValues(route, strconv.Itoa(status)).Inc()
	m.duration.WithLabelValues(route).Observe(duration.Seconds())
}

// ServeScrape writes snapshot and the process metrics in the format that the
// client accepts. Invalid metrics are logged and omitted.
func (m *Registry) ServeScrape(w http.ResponseWriter, r *http.Request, snapshot *Snapshot) error {
	registry := prometheus.NewRegistry() // merging two registries would sort every series twice
	for _, c := range append([]prometheus.Collector{m.requests, m.duration, snapshot.samples}, m.runtime...) {
		if err := registry.Register(c); err != nil {
			return fmt.Errorf("register metrics: %w", err)
		}
	}
	if err := http.NewResponseController(w).SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
		slog.Debug("failed to set write deadline", "err", err)
	}
	promhttp.HandlerFor(registry, promhttp.HandlerOpts{
		EnableOpenMetrics: true,
		ErrorHandling:     promhttp.ContinueOnError,
		ErrorLog:          slog.NewLogLogger(m.log.Handler(), slog.LevelError),
	}).ServeHTTP(w, r)
	return nil
}
