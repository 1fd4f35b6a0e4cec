package server

import (
	"maps"
	"net/http"
	"regexp"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/app"
	"github.com/beckon-fleet/beckon/server/internal/command"
	"github.com/beckon-fleet/beckon/server/internal/metric"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/go-chi/chi/v5"
)

// measured counts requests, by call. What is none of ours may have any path and method.
func (s *Server) measured(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		began, answer := time.Now(), &answer{w, http.StatusOK}
		defer func() {
			call := "unmatched"
			if path := chi.RouteContext(r.Context()).RoutePattern(); path != "" {
				call = r.Method + " " + path
			}
			s.process.ObserveRequest(call, answer.status, time.Since(began))
		}()
		next.ServeHTTP(answer, r)
	})
}

// answer remembers its status.
type answer struct {
	http.ResponseWriter
	status int
}

func (a *answer) WriteHeader(status int) {
	a.status = status
	a.ResponseWriter.WriteHeader(status)
}

// Unwrap is for deadlines.
func (a *answer) Unwrap() http.ResponseWriter { return a.ResponseWriter }

// metrics is api.GetMetrics. All that it tells of the fleet is of one moment.
func (s *Server) metrics(w http.ResponseWriter, r *http.Request) error {
	found := &metric.Snapshot{}
	err := s.store.View(r.Context(), func(tx *store.Tx) error {
		if err := s.measureNodes(tx, found); err != nil {
			return err
		}
		counts, since, err := command.Counts(tx)
		if err != nil {
			return err
		}
		for state, n := range counts {
			found.Add(metric.Commands, float64(n), string(state))
		}
		for state, at := range since {
			found.AddTime(metric.OldestCommand, &at, string(state))
		}
		orphans, err := app.CountOrphans(tx)
		found.Add(metric.Orphans, float64(orphans))
		return err
	})
	if err != nil {
		return err
	}
	s.measureSelf(found)
	return s.process.ServeScrape(w, r, found)
}

func (s *Server) measureSelf(found *metric.Snapshot) {
	found.Add(metric.BuildInfo, 1, s.cfg.Version)
	found.AddTime(metric.CAExpires, &s.authority.CAs()[0].NotAfter)
	found.Add(metric.Streams, float64(s.svc.Hub.Streams.Count()))
	done := s.store.Stats()
	found.Add(metric.Updates, float64(done.Updates))
	found.Add(metric.UpdateSeconds, done.Duration.Seconds())
	// What is worth an alarm is told from the start: from nothing to 1 is no increase.
	events := map[string]int{"node_offline": 0, "deployment_failed": 0, "deployment_unknown": 0}
	for _, state := range api.States {
		events["command_"+string(state)] = 0
	}
	maps.Copy(events, done.Counters)
	for kind, n := range events {
		found.Add(metric.Events, float64(n), kind)
	}
}

// measureNodes tells how many nodes there are of each kind, and of each active one how it is.
func (s *Server) measureNodes(tx *store.Tx, found *metric.Snapshot) error {
	members, err := s.svc.Nodes.Members(tx)
	if err != nil {
		return err
	}
	deployed, err := app.Standings(tx)
	if err != nil {
		return err
	}
	type kind struct {
		status   api.NodeStatus
		presence api.Presence
	}
	kinds, woken := map[kind]int{}, map[string]int{}
	for _, n := range members {
		kinds[kind{n.Status, n.Presence}]++
		if n.Status != api.StatusActive {
			continue
		}
		if n.Presence == api.Online && n.Wake != nil {
			woken[n.Wake.Transport]++
			found.AddTime(metric.NodeTransportSince, n.Wake.Since, n.Name, n.Wake.Transport)
		}
		measureNode(found, n)
		measureApps(found, n, deployed[n.ID])
	}
	for _, status := range []api.NodeStatus{api.StatusPending, api.StatusAwaiting, api.StatusActive} {
		for _, presence := range []api.Presence{api.Online, api.Offline, api.PresenceUnknown} {
			found.Add(metric.Nodes, float64(kinds[kind{status, presence}]), string(status), string(presence))
		}
	}
	for _, rung := range api.Transports {
		found.Add(metric.NodesByTransport, float64(woken[rung]), rung)
	}
	return nil
}

// measureNode tells how an active node is. What is not known, or not known any more, is absent.
func measureNode(found *metric.Snapshot, n api.Node) {
	names, words := labelsOf(n.Labels)
	found.Add(metric.NodeInfo.WithLabels(names...), 1, append([]string{n.Name, n.ID, n.AgentVersion, n.OS, n.Arch}, words...)...)
	if n.Presence != api.PresenceUnknown {
		found.Add(metric.NodeOnline, number(n.Presence == api.Online), n.Name)
	}
	found.AddTime(metric.NodeLastSeen, n.LastSeenAt, n.Name)
	found.AddTime(metric.NodeCertificateExpires, n.CertificateExpiresAt, n.Name)
	for _, c := range n.Conditions {
		if c.Status != api.ConditionUnknown {
			found.Add(metric.NodeCondition, number(c.Status == api.ConditionTrue), n.Name, string(c.Type))
		}
	}
	if n.MemBytes > 0 {
		found.Add(metric.NodeMemory, float64(n.MemBytes), n.Name)
		found.Add(metric.NodeDisk, float64(n.DiskBytes), n.Name)
	}
	if n.Metrics == nil || !n.Metrics.Current || n.Metrics.Node == nil {
		return
	}
	used := n.Metrics.Node
	if used.CPUPct != nil {
		found.Add(metric.NodeCPU, *used.CPUPct/100, n.Name)
	}
	metric.AddOptional(found, metric.NodeMemoryUsed, used.MemUsed, n.Name)
	metric.AddOptional(found, metric.NodeDiskUsed, used.DiskUsed, n.Name)
}

func number(is bool) float64 {
	if is {
		return 1
	}
	return 0
}

// labelsOf are the labels of a node as Prometheus can have them: site is label_site. Of two
// that it could not tell apart the first one stays.
func labelsOf(labels api.Labels) (names, words []string) {
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		if name := "label_" + unfit.ReplaceAllString(key, "_"); !slices.Contains(names, name) {
			names, words = append(names, name), append(words, labels[key])
		}
	}
	return names, words
}

var unfit = regexp.MustCompile(`[^a-zA-Z0-9_]`)

// measureApps tells how the apps on a node stand, and what each uses.
func measureApps(found *metric.Snapshot, n api.Node, deployed []app.Standing) {
	type kind struct {
		app   string
		state api.DeploymentState
	}
	counts, running := map[kind]int{}, map[string]string{}
	for _, d := range deployed {
		counts[kind{d.App, d.State}]++
		if d.State == api.DeploymentRunning {
			running[d.App] = d.ID
		}
	}
	for k, count := range counts {
		found.Add(metric.Deployments, float64(count), k.app, n.Name, string(k.state))
	}
	if n.Metrics == nil || !n.Metrics.Current {
		return
	}
	for name, id := range running {
		at := slices.IndexFunc(n.Metrics.Instances, func(i api.InstanceMetrics) bool { return i.DeploymentID == id })
		if at < 0 {
			continue
		}
		used := n.Metrics.Instances[at]
		metric.AddOptional(found, metric.AppCPU, used.CPUCores, name, n.Name)
		metric.AddOptional(found, metric.AppMemory, used.MemBytes, name, n.Name)
		metric.AddOptional(found, metric.AppRestarts, used.Restarts, name, n.Name)
	}
}
