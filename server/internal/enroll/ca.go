package enroll

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/idempotency"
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
	keys, err := s.authority.KeysIn(tx)
	if err != nil {
		return api.CA{}, err
	}
	state := keys.State()
	pin := seal.PinOf(state.CAs[0])
	ca := api.CA{
		SHA256: string(pin), Generation: state.Generation, ChangedAt: state.Since,
		ExpiresAt: state.CAs[0].NotAfter, PendingNodes: []api.PendingNode{},
	}
	if len(state.CAs) == 1 {
		return ca, nil
	}
	ca.OldSHA256 = string(seal.PinOf(state.CAs[1]))
	// Agents accept a certificate only from a CA they trust, so a node that
	// presents a certificate from the new CA must already trust that CA.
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
	return s.rotate(ctx, "ca_staged", s.authority.Stage, func(api.CA) (string, error) { return "", nil })
}

// FinishCA implements [api.FinishCA]. Unless req.Force is set, it returns
// [api.CARotationIncomplete] while any node still depends on the old CA.
func (s *Service) FinishCA(ctx context.Context, req api.FinishCARequest) (api.CA, error) {
	return s.rotate(ctx, "ca_finished", s.authority.Finish, func(before api.CA) (warning string, err error) {
		if before.PendingCount == 0 {
			return "", nil
		}
		warning = pendingNames(before) + " must join again"
		if !req.Force {
			return "", api.Errorf(api.CARotationIncomplete, "%s if the rotation finishes now; "+
				"wait for them to trust the new CA, revoke them, or use --force", warning)
		}
		return warning, nil
	})
}

// errUnchanged rolls back a rotation step that has nothing to do.
var errUnchanged = errors.New("the keys are unchanged")

// rotate runs one step of a CA rotation. It first calls check with the current
// status, and stops if check fails. If the keys change, it records an event with the
// message that check returned. The result lists the pending nodes, which still use the
// old CA. If any were pending before this step, it lists those instead.
func (s *Service) rotate(
	ctx context.Context, kind string, step func(*store.Tx) (bool, error), check func(api.CA) (string, error),
) (ca api.CA, err error) {
	err = idempotency.Mutate(ctx, s.store, &ca, func(tx *store.Tx) error {
		before, err := s.caStatus(tx)
		if ca = before; err != nil {
			return err
		}
		message, err := check(before)
		if err != nil {
			return err
		}
		if changed, err := step(tx); err != nil || !changed {
			return cmp.Or(err, errUnchanged)
		}
		if ca, err = s.caStatus(tx); err != nil {
			return err
		}
		if before.PendingCount > 0 {
			ca.PendingNodes, ca.PendingCount = before.PendingNodes, before.PendingCount
		}
		return event.Record(tx, api.Event{Kind: kind, Subject: ca.SHA256, Message: message})
	})
	if errors.Is(err, errUnchanged) {
		err = nil
	}
	return ca, err
}

// pendingNames formats the names of the first few nodes that still use the old CA.
func pendingNames(ca api.CA) string {
	var names []string
	for _, n := range ca.PendingNodes {
		names = append(names, n.Node)
	}
	return api.JoinNames(names, ca.PendingCount, 10)
}
