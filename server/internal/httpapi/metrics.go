package httpapi

import (
	"maps"
	"net/http"
	"regexp"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/admission"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/command"
	"github.com/beckon-fleet/beckon/server/internal/deployment"
	"github.com/beckon-fleet/beckon/server/internal/fleetpause"
	"github.com/beckon-fleet/beckon/server/internal/metric"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/go-chi/chi/v5"
)

// instrument records request counts and durations by route. Requests that match
// no route share one label value, which bounds the number of series.
func (s *Server) instrument(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		start, recorder := time.Now(), &statusRecorder{w, http.StatusOK}
		defer func() {
			route := "unmatched"
			if path := chi.RouteContext(r.Context()).RoutePattern(); path != "" {
				route = r.Method + " " + path
			}
			s.registry.ObserveRequest(route, recorder.status, time.Since(start))
		}()
		next.ServeHTTP(recorder, r)
	})
}

// statusRecorder records the status code of a response.
type statusRecorder struct {
	http.ResponseWriter
	status int
}

func (r *statusRecorder) WriteHeader(status int) {
	r.status = status
	r.ResponseWriter.WriteHeader(status)
}

// Unwrap lets [http.ResponseController] set deadlines.
func (r *statusRecorder) Unwrap() http.ResponseWriter { return r.ResponseWriter }

// metrics implements [api.GetMetrics]. It reads all fleet metrics in one
// transaction, so they are consistent with each other.
func (s *Server) metrics(w http.ResponseWriter, r *http.Request) error {
	ctx, err := s.admitOperator(r)
	if err != nil {
		return err
	}
	defer admission.ReleaseSlot(ctx)
	snapshot := &metric.Snapshot{}
	err = s.store.View(ctx, func(tx *store.Tx) error {
		if err := s.collectNodeTotals(tx, snapshot); err != nil {
			return err
		}
		if err := s.collectMembership(tx, snapshot); err != nil {
			return err
		}
		if err := s.collectNodes(tx, snapshot); err != nil {
			return err
		}
		sessions, err := auth.CountSessions(tx)
		if err != nil {
			return err
		}
		snapshot.Add(metric.Sessions, float64(sessions))
		if err := s.collectAlerts(tx, snapshot); err != nil {
			return err
		}
		if err := collectReleases(tx, snapshot); err != nil {
			return err
		}
		if err := collectTransfers(tx, snapshot); err != nil {
			return err
		}
		pausedAt, err := fleetpause.Since(tx)
		if err != nil {
			return err
		}
		snapshot.Add(metric.FleetPaused, boolToFloat(!pausedAt.IsZero()))
		counts, since, err := command.Counts(tx)
		if err != nil {
			return err
		}
		for state, n := range counts {
			snapshot.Add(metric.Commands, float64(n), string(state))
		}
		for state, at := range since {
			snapshot.AddTime(metric.OldestCommand, &at, string(state))
		}
		if err := s.collectBuilds(tx, snapshot); err != nil {
			return err
		}
		if err := collectBackups(tx, snapshot); err != nil {
			return err
		}
		if err := s.collectMesh(tx, snapshot); err != nil {
			return err
		}
		if err := s.collectClusters(tx, snapshot); err != nil {
			return err
		}
		return collectApps(tx, snapshot)
	})
	if err != nil {
		return err
	}
	s.collectServer(snapshot)
	s.collectTraffic(snapshot)
	s.collectRegistry(r.Context(), snapshot)
	admission.ReleaseSlot(ctx)
	return s.registry.ServeScrape(w, r, snapshot)
}

func (s *Server) collectServer(snapshot *metric.Snapshot) {
	snapshot.Add(metric.BuildInfo, 1, s.cfg.Version)
	snapshot.AddTime(metric.CAExpires, &s.authority.CAs()[0].NotAfter)
	if s.cfg.Certificate != nil {
		snapshot.AddTime(metric.TLSCertificateExpires, new(s.cfg.Certificate.ExpiresAt()))
	}
	snapshot.Add(metric.DroppedSamples, float64(s.svc.History.Dropped()))
	snapshot.Add(metric.Streams, float64(s.svc.Hub.Streams.Count()))
	snapshot.Add(metric.HeartbeatInterval, s.svc.Presence.Interval().Seconds())
	for class, stats := range s.svc.Limiters.Stats() {
		snapshot.Add(metric.QueuedRequests, float64(stats.Queued), class)
		snapshot.Add(metric.ShedRequests, float64(stats.Shed), class)
	}
	resolved, failed := s.svc.Images.Lookups()
	snapshot.Add(metric.ImageLookups, float64(resolved), "resolved")
	snapshot.Add(metric.ImageLookups, float64(failed), "failed")
	for result, n := range s.svc.Webhooks.Counts() {
		snapshot.Add(metric.WebhookRequests, float64(n), result)
	}
	stats := s.store.Stats()
	snapshot.Add(metric.Updates, float64(stats.Updates))
	snapshot.Add(metric.UpdateSeconds, stats.Duration.Seconds())
	// Initialize the counters that alerts depend on: Prometheus sees no
	// increase in a series that first appears with the value 1.
	events := map[string]int{
		"node_offline": 0, "deployment_failed": 0, "deployment_unknown": 0, "deployment_degraded": 0,
		"backup_failed": 0, "backup_copy_failed": 0, "backup_verification_failed": 0,
		"server_offline": 0, "leader_changed": 0,
	}
	for _, state := range api.States {
		events["command_"+string(state)] = 0
	}
	maps.Copy(events, stats.Counters)
	for kind, n := range events {
		snapshot.Add(metric.Events, float64(n), kind)
	}
}

func (s *Server) collectMembership(tx *store.Tx, snapshot *metric.Snapshot) error {
	servers, err := s.svc.Membership.Servers(tx)
	byState := map[api.ServerState]int{
		api.ServerOnline: 0, api.ServerDraining: 0, api.ServerStopped: 0, api.ServerOffline: 0,
	}
	warnings := 0
	for _, server := range servers {
		byState[server.State]++
		warnings += len(server.Warnings)
	}
	for state, n := range byState {
		snapshot.Add(metric.Servers, float64(n), string(state))
	}
	snapshot.Add(metric.ServerWarnings, float64(warnings))
	snapshot.Add(metric.Leader, boolToFloat(s.svc.Membership.IsLeader()))
	snapshot.Add(metric.NotificationsConnected, boolToFloat(s.store.Bus().Connected()))
	return err
}

func (s *Server) collectTraffic(snapshot *metric.Snapshot) {
	hosts, omitted := s.svc.Traffic.Totals()
	snapshot.Add(metric.IngressOmittedHosts, omitted)
	for host, total := range hosts {
		snapshot.Add(metric.IngressRequests, total.Status2xx, host, "2xx")
		snapshot.Add(metric.IngressRequests, total.Status3xx, host, "3xx")
		snapshot.Add(metric.IngressRequests, total.Status4xx, host, "4xx")
		snapshot.Add(metric.IngressRequests, total.Status5xx, host, "5xx")
		snapshot.Add(metric.IngressRequests, total.OtherStatus, host, "other")
		snapshot.Add(metric.IngressDuration, total.DurationMS/1000, host)
		snapshot.Add(metric.IngressSlowRequests, total.Slow, host)
	}
}

// collectNodeTotals adds fleet-wide node counts, such as by status and by transport.
func (s *Server) collectNodeTotals(tx *store.Tx, snapshot *metric.Snapshot) error {
	totals, err := s.svc.Nodes.Totals(tx)
	if err != nil {
		return err
	}
	for status, counts := range totals.ByStatus {
		for _, presence := range []api.Presence{api.Online, api.Offline, api.PresenceUnknown} {
			snapshot.Add(metric.Nodes, float64(counts[presence]), string(status), string(presence))
		}
	}
	collectAgents(snapshot, totals)
	for _, a := range []api.Availability{api.Schedulable, api.Cordoned, api.Draining} {
		snapshot.Add(metric.NodesByAvailability, float64(totals.ByAvailability[a]), string(a))
	}
	for _, transport := range api.Transports {
		snapshot.Add(metric.NodesByTransport, float64(totals.ByTransport[transport]), transport)
	}
	return nil
}

// collectNodes adds the metrics of each node and of its apps, unless per-node
// metrics are disabled.
func (s *Server) collectNodes(tx *store.Tx, snapshot *metric.Snapshot) error {
	if s.cfg.NoPerNodeMetrics {
		return nil
	}
	nodes, err := s.svc.Nodes.ListNotRemoved(tx)
	if err != nil {
		return err
	}
	activeDeployments, err := deployment.Active(tx, "", "")
	if err != nil {
		return err
	}
	deploymentsByNode := map[string][]deployment.Row{}
	for _, d := range activeDeployments {
		deploymentsByNode[d.NodeID] = append(deploymentsByNode[d.NodeID], d)
	}
	for _, n := range nodes {
		if n.Status != api.StatusActive {
			continue
		}
		if n.Presence == api.Online && n.TransportStatus != nil {
			snapshot.AddTime(metric.NodeTransportSince, n.TransportStatus.Since, n.Name, n.TransportStatus.Transport)
		}
		collectNode(snapshot, n)
		collectDeployments(snapshot, n, deploymentsByNode[n.ID])
	}
	return collectVolumes(tx, snapshot)
}

// collectNode adds the metrics of an active node, omitting unknown and stale
// values.
func collectNode(snapshot *metric.Snapshot, n api.Node) {
	names, values := prometheusLabels(n.Labels)
	snapshot.Add(metric.NodeInfo.WithLabels(names...), 1,
		append([]string{n.Name, n.ID, n.AgentVersion, n.OS, n.Arch}, values...)...)
	if n.Presence != api.PresenceUnknown {
		snapshot.Add(metric.NodeOnline, boolToFloat(n.Presence == api.Online), n.Name)
	}
	snapshot.AddTime(metric.NodeLastSeen, n.LastSeenAt, n.Name)
	snapshot.AddTime(metric.NodeCertificateExpires, n.CertificateExpiresAt, n.Name)
	for _, c := range n.Conditions {
		if c.Status != api.ConditionUnknown {
			snapshot.Add(metric.NodeCondition, boolToFloat(c.Status == api.ConditionTrue), n.Name, string(c.Type))
		}
	}
	if n.MemBytes > 0 {
		snapshot.Add(metric.NodeMemory, float64(n.MemBytes), n.Name)
		snapshot.Add(metric.NodeDisk, float64(n.DiskBytes), n.Name)
	}
	if n.Metrics == nil || !n.Metrics.Current || n.Metrics.Node == nil {
		return
	}
	usage := n.Metrics.Node
	if usage.CPUPct != nil {
		snapshot.Add(metric.NodeCPU, *usage.CPUPct/100, n.Name)
	}
	metric.AddOptional(snapshot, metric.NodeMemoryUsed, usage.MemUsed, n.Name)
	metric.AddOptional(snapshot, metric.NodeDiskUsed, usage.DiskUsed, n.Name)
}

func boolToFloat(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// prometheusLabels converts node labels to Prometheus labels: "site" becomes
// "label_site". If two keys map to the same name, the first in sorted order
// wins.
func prometheusLabels(labels api.Labels) (names, values []string) {
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		if name := "label_" + invalidLabelChars.ReplaceAllString(key, "_"); !slices.Contains(names, name) {
			names, values = append(names, name), append(values, labels[key])
		}
	}
	return names, values
}

var invalidLabelChars = regexp.MustCompile(`[^a-zA-Z0-9_]`)
