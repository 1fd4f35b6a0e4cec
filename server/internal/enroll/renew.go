package enroll

import (
	"context"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Renew implements [api.Renew]. See PROTOCOL.md, "Certificate renewal".
func (s *Service) Renew(ctx context.Context, req api.RenewRequest) (res api.RenewResponse, err error) {
	caller := auth.CallerFrom(ctx)
	if err := validateEncryptionKey(req.EncryptionKey); err != nil {
		return res, err
	}
	certPEM, cert, err := s.authority.NodeCertificate(caller.Node, req.CSR, seal.Pin(req.CASHA256))
	if err != nil {
		return res, err
	}
	err = s.store.Update(ctx, func(tx *store.Tx) error {
		res = api.RenewResponse{Certificate: certPEM, ServerTime: tx.Now}
		if err := s.nodes.CheckJoined(tx, caller.Node); err != nil {
			return err
		}
		if err := node.PruneKeys(tx, caller); err != nil {
			return err
		}
		return s.nodes.SaveKeys(tx, caller.Node, cert, req.EncryptionKey)
	})
	return res, err
}

// validateEncryptionKey rejects malformed and low-order X25519 keys. The key is
// optional.
func validateEncryptionKey(key []byte) error {
	if len(key) == 0 {
		return nil
	}
	_, err := seal.ParseRecipient(key)
	return err
}
