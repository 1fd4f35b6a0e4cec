package node

import (
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// Duplicate records an agent process that was rejected because another process
// is already connected as the same node. It is stored with the node and
// maintained by package heartbeat. The zero value means that there is no such
// process.
type Duplicate struct {
	Session         string    `json:"session,omitempty"`
	Address         string    `json:"address,omitempty"`
	FirstRejectedAt time.Time `json:"first_rejected_at,omitzero"`
	ConfirmedAt     time.Time `json:"confirmed_at,omitzero"`
	LastSeenMillis  int64     `json:"-"` // Unix time; stored in a separate column
}

// Confirmed reports whether both processes were seen running at the same time.
// Until then, the rejected request may have been a delayed one from a process
// that has exited.
func (d Duplicate) Confirmed() bool { return !d.ConfirmedAt.IsZero() }

// toAPI returns nil unless d is confirmed.
func (d Duplicate) toAPI() *api.DuplicateAgent {
	if !d.Confirmed() {
		return nil
	}
	return &api.DuplicateAgent{
		Since:      d.ConfirmedAt,
		LastSeenAt: time.UnixMilli(d.LastSeenMillis).UTC(),
		Address:    d.Address,
	}
}
