package node

import (
	"context"
	"fmt"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// CA is api.GetCA.
func (s *Service) CA(ctx context.Context, _ api.CARequest) (ca api.CA, err error) {
	err = s.Store.View(ctx, func(tx *store.Tx) error {
		ca, err = s.ca(tx)
		return err
	})
	return ca, err
}

func (s *Service) ca(tx *store.Tx) (ca api.CA, err error) {
	state := s.Authority.State()
	ca = api.CA{
		SHA256: string(seal.PinOf(state.CAs[0])), Generation: state.Generation, ChangedAt: state.Since,
		ExpiresAt: state.CAs[0].NotAfter, PendingNodes: []api.PendingNode{},
	}
	if len(state.CAs) == 1 {
		return ca, nil
	}
	ca.OldSHA256 = string(seal.PinOf(state.CAs[1]))
	// The certificate that a node shows tells what it trusts: it takes none of
	// another CA. One that is too old to be renewed does not come back.
	rows, err := tx.Query(selectNodes+`
		WHERE status IN ('active', 'awaiting_approval') AND ca_sha256 <> $1 AND certificate_expires_at > $2 ORDER BY name`,
		ca.SHA256, tx.Now.Add(-api.RenewGrace).UnixMilli())
	if err != nil {
		return ca, fmt.Errorf("look for nodes that lack the CA: %w", err)
	}
	nodes, err := store.Collect(rows, s.scan(tx.Now))
	ca.PendingCount = len(nodes)
	for _, n := range nodes[:min(len(nodes), api.MaxPage)] {
		ca.PendingNodes = append(ca.PendingNodes, api.PendingNode{
			NodeID: n.ID, Node: n.Name, Presence: n.Presence, LastSeenAt: n.LastSeenAt, CertificateExpiresAt: n.CertificateExpiresAt,
		})
	}
	return ca, err
}

// StageCA is api.StageCA.
func (s *Service) StageCA(ctx context.Context, _ api.StageCARequest) (api.CA, error) {
	return s.rotate(ctx, s.Authority.Stage, "ca_staged", "")
}

// FinishCA is api.FinishCA.
func (s *Service) FinishCA(ctx context.Context, req api.FinishCARequest) (api.CA, error) {
	before, err := s.CA(ctx, api.CARequest{})
	if err != nil {
		return before, err
	}
	shutOut := ""
	if before.PendingCount > 0 {
		shutOut = namesOf(before) + " must join again"
	}
	if shutOut != "" && !req.Force {
		return before, api.Errorf(api.CARotationIncomplete, "%s if it is finished now: wait until they have called and trust the new CA, revoke them, or force it", shutOut)
	}
	ca, err := s.rotate(ctx, s.Authority.Finish, "ca_finished", shutOut)
	ca.PendingNodes, ca.PendingCount = before.PendingNodes, before.PendingCount
	return ca, err
}

// rotate takes a step of a rotation, and records it where it was one. It is the
// keys' file that counts: an event may be missing after a crash, and no key.
func (s *Service) rotate(ctx context.Context, step func() (bool, error), kind, message string) (ca api.CA, err error) {
	done, err := step()
	switch {
	case store.IsDiskFull(err):
		return ca, api.Errorf(api.StorageFull, "the server's disk is full: the keys stay as they were").WithCause(err)
	case err != nil:
		return ca, err
	case !done:
		return s.CA(ctx, api.CARequest{})
	}
	err = s.Store.Mutate(ctx, func(tx *store.Tx) error {
		if ca, err = s.ca(tx); err != nil {
			return err
		}
		return event.Record(tx, api.Event{Kind: kind, Subject: ca.SHA256, Message: message})
	})
	return ca, err
}

// namesOf names the nodes that lack the CA, or as many as one can read.
func namesOf(ca api.CA) string {
	const most = 10
	var names []string
	for _, n := range ca.PendingNodes[:min(len(ca.PendingNodes), most)] {
		names = append(names, n.Node)
	}
	text := strings.Join(names, ", ")
	if more := ca.PendingCount - len(names); more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}
