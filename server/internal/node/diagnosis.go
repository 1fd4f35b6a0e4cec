package node

import (
	"context"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// PostDiagnosis implements [api.PostDiagnosis].
func (s *Service) PostDiagnosis(ctx context.Context, req api.DiagnosisRequest) (api.DiagnosisResponse, error) {
	return api.DiagnosisResponse{}, s.store.Update(ctx, func(tx *store.Tx) error {
		return SaveDiagnosis(tx, auth.CallerFrom(ctx).Node, req.Diagnosis)
	})
}

// SaveDiagnosis replaces the node's stored network diagnosis.
func SaveDiagnosis(tx *store.Tx, id string, d api.Diagnosis) error {
	if _, err := tx.Exec(`UPDATE nodes SET diagnosis = $2 WHERE id = $1`, id, store.JSON(d)); err != nil {
		return fmt.Errorf("store diagnosis: %w", err)
	}
	return nil
}

// Diagnosis implements [api.GetDiagnosis]. It returns [api.NotFound] if the node
// has never reported a diagnosis.
func (s *Service) Diagnosis(ctx context.Context, req api.NodeRequest) (api.Diagnosis, error) {
	var n Row
	var stored *api.Diagnosis
	err := s.store.View(ctx, func(tx *store.Tx) (err error) {
		if n, err = Find(tx, req.Node); err != nil {
			return err
		}
		return tx.QueryRow(`SELECT diagnosis FROM nodes WHERE id = $1`, n.ID).Scan(store.JSON(&stored))
	})
	switch {
	case err != nil:
		return api.Diagnosis{}, err
	case stored == nil:
		return api.Diagnosis{}, api.Errorf(api.NotFound, "node %s has not run network diagnostics; "+
			"run `beckon node doctor %s`, or `beckon-agent doctor` on the node", n.Name, n.Name)
	}
	return *stored, nil
}
