package state

import (
	"errors"
	"io/fs"

	"github.com/beckon-fleet/beckon/api"
)

// CachedState is the data from the server that the agent retains across restarts.
type CachedState struct {
	NodeID    string     `json:"node_id"`
	ConfigSeq int64      `json:"config_seq"` // older config documents are rejected
	Config    api.Config `json:"config"`
	Server    string     `json:"server,omitempty"` // last server that responded; empty means Identity.Server

	AccessSeq  int64 `json:"access_seq,omitempty"`  // older SSH key lists are rejected
	UpgradeSeq int64 `json:"upgrade_seq,omitempty"` // older upgrade documents are rejected

	TransportFallback TransportFallback `json:"transport_fallback,omitzero"`
}

// TransportFallback records why the agent last fell back from its preferred
// transport.
type TransportFallback struct {
	PollReason  string `json:"poll_reason,omitempty"`  // empty if the event stream worked
	HTTP1Reason string `json:"http1_reason,omitempty"` // empty unless the stream required HTTP/1.1
}

// LoadCachedState returns the cached state of node. The state is empty if the
// file is missing, belongs to another node, or is corrupt. A corrupt file is
// quarantined; its contents are fetched again.
func (d *Dir) LoadCachedState(node string) (cached CachedState, err error) {
	if err = d.load(cacheFile, &cached); errors.Is(err, fs.ErrNotExist) {
		err = nil
	} else if err != nil {
		cached, err = CachedState{}, d.quarantine(cacheFile, err)
	}
	if cached.NodeID != node {
		cached = CachedState{NodeID: node}
	}
	return cached, err
}

// SaveCachedState replaces the cached state.
func (d *Dir) SaveCachedState(cached CachedState) error { return d.write(cacheFile, cached) }
