package httpapi

import (
	"github.com/beckon-fleet/beckon/server/internal/metric"
	"github.com/beckon-fleet/beckon/server/internal/notify"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// collectAlerts adds the firing alerts and the state of the notification channels.
func (s *Server) collectAlerts(tx *store.Tx, snapshot *metric.Snapshot) error {
	firing, err := s.svc.Alerts.CountFiring(tx)
	if err != nil {
		return err
	}
	for kind, n := range firing {
		snapshot.Add(metric.AlertsFiring, float64(n), string(kind))
	}
	channels, err := notify.Channels(tx)
	var pending, failing float64
	for _, c := range channels {
		pending += float64(c.Pending)
		failing += boolToFloat(c.LastError != "")
	}
	snapshot.Add(metric.NotificationsPending, pending)
	snapshot.Add(metric.ChannelsFailing, failing)
	return err
}
