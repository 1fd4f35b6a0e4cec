package cluster

import (
	"context"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// RecordHello stores the installation details and the highest access tier that a
// Kubernetes agent reports in hello, the part of a heartbeat in which an agent
// describes itself. It writes to the database only if they have changed.
//
// It sanitizes hello.Kubernetes in place, or clears that field if the caller is not
// a Kubernetes agent.
func (s *Service) RecordHello(ctx context.Context, caller auth.Caller, hello *api.Hello) error {
	if caller.Kind != api.NodeKindKubernetes {
		hello.Kubernetes = nil
		return nil
	}
	if k := hello.Kubernetes; k != nil {
		for _, text := range []*string{&k.UID, &k.Version, &k.Namespace, &k.Release} {
			*text = api.OneLine(*text, 255)
		}
	}
	var tier *int
	var info api.KubernetesInfo
	err := s.store.QueryRow(ctx, `SELECT tier, kubernetes FROM nodes WHERE id = $1`, caller.Node).
		Scan(&tier, store.JSON(&info))
	if err != nil {
		return fmt.Errorf("read cluster: %w", err)
	}
	infoChanged := hello.Kubernetes != nil && *hello.Kubernetes != info
	tierChanged := hello.Tier != nil && (tier == nil || *tier != min(*hello.Tier, api.KubeTierWorkloads))
	if !infoChanged && !tierChanged {
		return nil
	}
	return s.store.Update(ctx, func(tx *store.Tx) error {
		if infoChanged {
			_, err := tx.Exec(`UPDATE nodes SET kubernetes = $2 WHERE id = $1`,
				caller.Node, store.JSON(hello.Kubernetes))
			if err != nil {
				return fmt.Errorf("store cluster details: %w", err)
			}
		}
		if !tierChanged {
			return nil
		}
		n, err := s.nodes.Load(tx, caller.Node)
		if err != nil {
			return err
		}
		return s.configs.SetMaxTier(tx, n, min(*hello.Tier, api.KubeTierWorkloads))
	})
}
