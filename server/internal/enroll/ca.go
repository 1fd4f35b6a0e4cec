package enroll

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Trust implements [api.GetTrust]. If the caller is an authenticated node, the
// signature is bound to its ID. See PROTOCOL.md, "Trust document".
func (s *Service) Trust(ctx context.Context, req api.TrustRequest) (api.Envelope, error) {
	return s.signTrustDocument(auth.CallerFrom(ctx).Node, req.Nonce)
}

func (s *Service) signTrustDocument(nodeID, nonce string) (api.Envelope, error) {
	data, err := json.Marshal(s.authority.TrustDocument(nonce))
	if err != nil {
		return api.Envelope{}, fmt.Errorf("encode trust document: %w", err)
	}
	return s.authority.Signer().Sign(seal.TagTrust, nodeID, s.clock().UnixMilli(), data), nil
}

// CA implements [api.GetCA].
func (s *Service) CA(ctx context.Context, _ api.CARequest) (ca api.CA, err error) {
	err = s.store.View(ctx, func(tx *store.Tx) error {
		ca, err = s.caStatus(tx)
		return err
	})
	return ca, err
}

func (s *Service) caStatus(tx *store.Tx) (api.CA, error) {
	state := s.authority.State()
	pin := seal.PinOf(state.CAs[0])
	ca := api.CA{
		SHA256: string(pin), Generation: state.Generation, ChangedAt: state.Since,
		ExpiresAt: state.CAs[0].NotAfter, PendingNodes: []api.PendingNode{},
	}
	if len(state.CAs) == 1 {
		return ca, nil
	}
	ca.OldSHA256 = string(seal.PinOf(state.CAs[1]))
	// Agents accept a certificate only from a CA they trust, so presenting one
	// from the new CA proves that the node trusts it.
	nodes, err := s.nodes.NotUsingCA(tx, pin)
	ca.PendingCount = len(nodes)
	for _, n := range nodes[:min(len(nodes), api.MaxPage)] {
		ca.PendingNodes = append(ca.PendingNodes, api.PendingNode{
			NodeID: n.ID, Node: n.Name, Presence: n.Presence,
			LastSeenAt: n.LastSeenAt, CertificateExpiresAt: n.CertificateExpiresAt,
		})
	}
	return ca, err
}

// StageCA implements [api.StageCA], which adds a new CA alongside the old one.
// See PROTOCOL.md, "CA rotation".
func (s *Service) StageCA(ctx context.Context, _ api.StageCARequest) (api.CA, error) {
	return s.rotate(ctx, s.authority.Stage, "ca_staged", "")
}

// FinishCA implements [api.FinishCA]. Unless req.Force is set, it returns
// [api.CARotationIncomplete] while any node still depends on the old CA.
func (s *Service) FinishCA(ctx context.Context, req api.FinishCARequest) (api.CA, error) {
	before, err := s.CA(ctx, api.CARequest{})
	if err != nil {
		return before, err
	}
	var warning string
	if before.PendingCount > 0 {
		warning = pendingNames(before) + " must join again"
		if !req.Force {
			return before, api.Errorf(api.CARotationIncomplete, "%s if the rotation finishes now; "+
				"wait for them to trust the new CA, revoke them, or use --force", warning)
		}
	}
	ca, err := s.rotate(ctx, s.authority.Finish, "ca_finished", warning)
	ca.PendingNodes, ca.PendingCount = before.PendingNodes, before.PendingCount
	return ca, err
}

// rotate runs one step of a CA rotation and records an event if the keys changed.
// The key file is written first, so a crash can lose the event but never a key.
func (s *Service) rotate(ctx context.Context, step func() (bool, error), kind, message string) (ca api.CA, err error) {
	changed, err := step()
	switch {
	case store.IsDiskFull(err):
		return ca, api.Errorf(api.StorageFull, "the server's disk is full; the keys were not changed").WithCause(err)
	case err != nil:
		return ca, err
	case !changed:
		return s.CA(ctx, api.CARequest{})
	}
	err = s.store.Mutate(ctx, func(tx *store.Tx) error {
		if ca, err = s.caStatus(tx); err != nil {
			return err
		}
		return event.Record(tx, api.Event{Kind: kind, Subject: ca.SHA256, Message: message})
	})
	return ca, err
}

// pendingNames formats the names of the first few nodes that still use the old CA.
func pendingNames(ca api.CA) string {
	const maxNames = 10
	var names []string
	for _, n := range ca.PendingNodes[:min(len(ca.PendingNodes), maxNames)] {
		names = append(names, n.Node)
	}
	list := strings.Join(names, ", ")
	if omitted := ca.PendingCount - len(names); omitted > 0 {
		list += fmt.Sprintf(" and %d more", omitted)
	}
	return list
}
