package mesh

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// When a node's key or endpoint changes, all of its peers must fetch their mesh
// configuration ([api.PeersDocument]) again. These changes are therefore rate limited: a
// node may report changeBurst changes at once, and then one per changeInterval.
const (
	changeBurst    = 10
	changeInterval = 5 * time.Minute
)

// maxNameBytes limits the reasons and driver names that nodes report.
const maxNameBytes = 40

// peerStates lists the states that a node may report.
var peerStates = []api.PeerState{api.PeerConnected, api.PeerConnecting, api.PeerUnreachable}

// report is a sanitized [api.MeshReport], without its key and peers.
type report struct {
	Cursor   int64            `json:"cursor"`
	Settings api.MeshSettings `json:"settings"`
	Health   *api.MeshHealth  `json:"health,omitempty"`
	Driver   string           `json:"driver,omitempty"`
	MTU      int              `json:"mtu,omitempty"`
	// Drift describes how the node's address or peers differ from the server's
	// [api.PeersDocument]. It is set only while automatic changes are paused after a
	// server restore, when nodes keep using the configuration that they already had.
	Drift string `json:"drift,omitempty"`
}

// failure returns the reported health if it shows a problem, and otherwise nil.
func (r *report) failure() *api.MeshHealth {
	if r == nil || r.Health == nil || r.Health.Ready || r.Health.Reason == api.MeshStarting {
		return nil
	}
	return r.Health
}

// peerStatus is a sanitized [api.MeshPeerStatus].
type peerStatus struct {
	State    api.PeerState  `json:"state"`
	Reason   api.PeerReason `json:"reason,omitempty"`
	Message  string         `json:"message,omitempty"`
	Endpoint string         `json:"endpoint,omitempty"`
	Since    int64          `json:"since"` // when the state was first reported, in Unix milliseconds
}

// Report implements [api.PostMeshReport]. It returns [api.Overloaded] if the node
// changes its key too often.
func (s *Service) Report(ctx context.Context, req api.MeshReport) (res api.MeshReportResponse, err error) {
	caller := auth.CallerFrom(ctx)
	var document api.PeersDocument
	var names map[string]string
	// A gateway can have thousands of peers, so read them outside the write transaction.
	err = s.cfg.Store.View(ctx, func(tx *store.Tx) (err error) {
		document, names, err = buildDocument(tx, caller.Node)
		return err
	})
	if err != nil {
		return res, err
	}
	err = s.cfg.Store.Update(ctx, func(tx *store.Tx) error {
		before, err := getMeshNode(tx, caller.Node)
		if err != nil {
			return err
		}
		after, err := before.withReport(req, caller.Address, tx.Now)
		if err != nil {
			return err
		}
		if document.Paused {
			after.report.Drift = describeDrift(req, document)
		}
		if err := s.saveReport(tx, before, after); err != nil || !after.settings.Enabled {
			return err
		}
		return savePeerStatus(tx, after, req.Peers, names)
	})
	if s.cfg.Store.IsUniqueViolation(err) {
		err = api.Errorf(api.Conflict, "another node has this WireGuard public key; generate a new key").WithCause(err)
	}
	return res, err
}

// withReport returns m updated with a report that came from the given IP address.
func (m meshNode) withReport(req api.MeshReport, clientAddress string, now time.Time) (meshNode, error) {
	m.report = newReport(req)
	if !req.Settings.Enabled || !m.settings.Enabled {
		if m.applied() { // the node has confirmed that it deleted its key
			m.publicKey, m.detectedHost = "", ""
		}
		return m, nil
	}
	next := m
	next.publicKey = cmp.Or(req.PublicKey, m.publicKey)
	next.detectedHost = cmp.Or(detectHost(req.LocalAddress, clientAddress), m.detectedHost)
	if !next.keyOrEndpointChanged(m) || next.allowChange(now) {
		return next, nil
	}
	if next.publicKey == m.publicKey {
		return m, nil // a later report updates the endpoint
	}
	err := api.Errorf(api.Overloaded, "node %s has changed its WireGuard key or address too often", m.name)
	err.RetryAfter = changeInterval
	return m, err
}

// keyOrEndpointChanged reports whether the node's peers need a new key or endpoint for it.
func (m meshNode) keyOrEndpointChanged(before meshNode) bool {
	return m.settings.Enabled && (m.publicKey != before.publicKey || m.endpoint() != before.endpoint())
}

// allowChange reports whether the node's rate limit allows a change and, if so,
// counts the change. The limit is a token bucket that is stored as the time at
// which it will be full again.
func (m *meshNode) allowChange(now time.Time) bool {
	resetsAt := max(m.rateLimitResetsAt, now.UnixMilli()) + changeInterval.Milliseconds()
	if resetsAt > now.Add(changeBurst*changeInterval).UnixMilli() {
		return false
	}
	m.rateLimitResetsAt = resetsAt
	return true
}

func newReport(req api.MeshReport) *report {
	if !req.Settings.Enabled && (req.Health == nil || req.Health.Ready) {
		return &report{}
	}
	h := *cmp.Or(req.Health, &api.MeshHealth{Reason: api.MeshStarting})
	h.Reason = api.MeshReason(api.OneLine(string(h.Reason), maxNameBytes))
	h.Message = api.OneLine(h.Message, api.MaxMessage)
	h.Peers = min(max(h.Peers, 0), api.MaxMeshNodes)
	h.Connected = min(max(h.Connected, 0), h.Peers)
	return &report{
		Cursor: req.Cursor, Settings: req.Settings, Health: &h,
		Driver: api.OneLine(req.Driver, maxNameBytes), MTU: min(max(req.MTU, 0), 1<<16),
	}
}

// detectHost returns the IP address at which peers are most likely to reach a node,
// or "". It chooses between the node's own address and the source address of its
// request.
func detectHost(localAddress, clientAddress string) string {
	local, client := parseUnicast(localAddress), parseUnicast(clientAddress)
	switch {
	case !isPublic(local) && isPublic(client):
		return client.String()
	case local.IsValid():
		return local.String()
	}
	return ""
}

// parseUnicast returns the zero value unless s is an address that other machines
// could use.
func parseUnicast(s string) netip.Addr {
	ip, err := netip.ParseAddr(s)
	if err != nil || ip.Zone() != "" || !ip.IsGlobalUnicast() {
		return netip.Addr{}
	}
	return ip.Unmap()
}

// Ranges that are not routed on the internet, other than the private ones.
var (
	carrierGradeNAT = netip.MustParsePrefix("100.64.0.0/10")
	benchmarking    = netip.MustParsePrefix("198.18.0.0/15")
)

func isPublic(ip netip.Addr) bool {
	return ip.IsValid() && !ip.IsPrivate() && !carrierGradeNAT.Contains(ip) && !benchmarking.Contains(ip)
}

func (s *Service) saveReport(tx *store.Tx, before, after meshNode) (err error) {
	switch {
	case after.keyOrEndpointChanged(before):
		err = s.update(tx, before, after)
	case !after.settings.Enabled && after.report.Settings.Enabled && reflect.DeepEqual(before.report, &report{}):
		// The node joined the mesh after the restored backup was taken. The server had no
		// record of that, so it has not notified the node of revocations.
		if err = after.save(tx); err == nil {
			err = node.Peers.BumpCursor(tx, s.cfg.Hub, after.id)
		}
	case !reflect.DeepEqual(before, after):
		err = after.save(tx)
	}
	old, h := before.report.failure(), after.report.failure()
	if err != nil || h == nil || old != nil && old.Reason == h.Reason {
		return err
	}
	return event.RecordStateChange(tx, api.Event{
		Kind: "mesh_failed", NodeID: after.id, Message: api.Truncate(describeHealth(h), api.MaxMessage),
	})
}

func describeHealth(h *api.MeshHealth) string {
	return cmp.Or(h.Message, string(h.Reason), string(api.MeshUnavailable))
}

// savePeerStatus replaces the stored status of m's peers. names maps each peer's node ID
// to its name. Reported entries for nodes that are not in names are ignored.
func savePeerStatus(tx *store.Tx, m meshNode, reported []api.MeshPeerStatus, names map[string]string) error {
	var previous map[string]peerStatus
	err := tx.QueryRow(`SELECT peer_status FROM node_mesh WHERE node_id = $1`, m.id).Scan(store.JSON(&previous))
	if err != nil {
		return fmt.Errorf("read peer status: %w", err)
	}
	current := map[string]peerStatus{}
	for _, p := range reported {
		if names[p.NodeID] != "" && slices.Contains(peerStates, p.State) {
			current[p.NodeID] = newPeerStatus(p, previous[p.NodeID], tx.Now)
		}
	}
	if maps.Equal(previous, current) {
		return nil
	}
	_, err = tx.Exec(`UPDATE node_mesh SET peer_status = $2 WHERE node_id = $1`, m.id, store.JSON(current))
	if err != nil {
		return fmt.Errorf("store peer status: %w", err)
	}
	if !m.settings.Gateway {
		return nil // otherwise a gateway outage would record an event for every node
	}
	return recordPeerEvents(tx, m.id, previous, current, names)
}

func newPeerStatus(p api.MeshPeerStatus, previous peerStatus, now time.Time) peerStatus {
	status := peerStatus{State: p.State, Since: now.UnixMilli()}
	if p.State == previous.State {
		status.Since = previous.Since
	}
	if p.State == api.PeerUnreachable {
		status.Reason = cmp.Or(api.PeerReason(api.OneLine(string(p.Reason), maxNameBytes)), api.PeerNoHandshake)
		status.Message = api.OneLine(p.Message, api.MaxPeerMessage)
	}
	if endpoint, err := netip.ParseAddrPort(p.Endpoint); err == nil && endpoint.Addr().Zone() == "" {
		status.Endpoint = endpoint.String()
	}
	return status
}

// recordPeerEvents records at most one event for the peers that became unreachable,
// and one for those that recovered.
func recordPeerEvents(
	tx *store.Tx, nodeID string, previous, current map[string]peerStatus, names map[string]string,
) error {
	changed := map[string][]string{} // node names by event kind
	for id, status := range current {
		switch wasUnreachable := previous[id].State == api.PeerUnreachable; {
		case status.State == api.PeerUnreachable && !wasUnreachable:
			changed["mesh_peers_unreachable"] = append(changed["mesh_peers_unreachable"], names[id])
		case status.State == api.PeerConnected && wasUnreachable:
			changed["mesh_peers_recovered"] = append(changed["mesh_peers_recovered"], names[id])
		}
	}
	for _, kind := range slices.Sorted(maps.Keys(changed)) {
		slices.Sort(changed[kind])
		e := api.Event{Kind: kind, NodeID: nodeID, Message: api.Abbreviate(changed[kind])}
		if err := event.RecordStateChange(tx, e); err != nil {
			return err
		}
	}
	return nil
}
