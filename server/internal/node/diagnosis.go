package node

import (
	"context"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// PostDiagnosis is api.PostDiagnosis.
func (s *Service) PostDiagnosis(ctx context.Context, req api.DiagnosisRequest) (res api.DiagnosisResponse, err error) {
	return res, s.Store.Update(ctx, func(tx *store.Tx) error {
		return SaveDiagnosis(tx, auth.CallerFrom(ctx).Node, req.Diagnosis)
	})
}

// SaveDiagnosis keeps what the agent of a node has found, in place of what it found before.
func SaveDiagnosis(tx *store.Tx, node string, found api.Diagnosis) error {
	if _, err := tx.Exec(`UPDATE nodes SET diagnosis = $2 WHERE id = $1`, node, store.JSON(found)); err != nil {
		return fmt.Errorf("keep diagnosis: %w", err)
	}
	return nil
}

// Diagnosis is api.GetDiagnosis.
func (s *Service) Diagnosis(ctx context.Context, req api.NodeRequest) (found api.Diagnosis, err error) {
	var n Row
	var kept *api.Diagnosis // its agent may not have said when
	err = s.Store.View(ctx, func(tx *store.Tx) error {
		if n, err = Find(tx, req.Node); err != nil {
			return err
		}
		return tx.QueryRow(`SELECT diagnosis FROM nodes WHERE id = $1`, n.ID).Scan(store.JSON(&kept))
	})
	switch {
	case err != nil:
		return found, err
	case kept == nil:
		return found, api.Errorf(api.NotFound, "node %s has never looked at its way to the server; run `beckon node doctor %s`, or `beckon-agent doctor` there", n.Name, n.Name)
	}
	return *kept, nil
}
