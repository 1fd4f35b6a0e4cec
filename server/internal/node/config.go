package node

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// ofAll selects the settings of all nodes, beside columns of one.
const ofAll = `COALESCE((SELECT value FROM settings WHERE name = 'nodes'), '{}')`

// told is what a node is told of itself: its own settings, and where these say
// nothing those of all.
type told struct{ own, all api.Settings }

func (t told) config() (api.Config, error) {
	settings := t.own.WithDefaults(t.all)
	text, err := json.Marshal(settings)
	sum := sha256.Sum256(text)
	return api.Config{Digest: hex.EncodeToString(sum[:8]), Settings: settings}, err
}

// Config is api.GetConfig. Its number is the time, as that of all that is signed:
// so a server that was set back to an old backup is believed. It is above what the
// node has, too, since clocks can be set back.
func (s *Service) Config(ctx context.Context, req api.DocumentRequest) (e api.Envelope, err error) {
	node := auth.CallerFrom(ctx).Node
	var t told
	err = s.Store.View(ctx, func(tx *store.Tx) error {
		return tx.QueryRow(`SELECT settings, `+ofAll+` FROM nodes WHERE id = $1`, node).Scan(store.JSON(&t.own), store.JSON(&t.all))
	})
	if err != nil {
		return e, fmt.Errorf("read settings: %w", err)
	}
	c, err := t.config()
	if err != nil {
		return e, err
	}
	text, err := json.Marshal(c)
	if err != nil {
		return e, fmt.Errorf("encode config: %w", err)
	}
	return s.Authority.Signer().Sign(seal.TagConfig, node, max(s.Clock().UnixMilli(), req.After+1), text), nil
}

// tell notes which config a node should have.
func (s *Service) tell(node, digest string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.vitalsOf(node).told = digest
}

// Settings is api.GetSettings.
func (s *Service) Settings(ctx context.Context, _ api.SettingsRequest) (all api.Settings, err error) {
	err = s.Store.View(ctx, func(tx *store.Tx) error {
		return tx.QueryRow(`SELECT ` + ofAll).Scan(store.JSON(&all))
	})
	if err != nil {
		return all, fmt.Errorf("read settings: %w", err)
	}
	return all, nil
}

// PutSettings is api.PutSettings. Nobody is woken: the fleet learns it with its
// heartbeats, and so not all at once.
func (s *Service) PutSettings(ctx context.Context, req api.PutSettingsRequest) (api.Settings, error) {
	text, err := json.Marshal(req.Settings)
	if err != nil {
		return req.Settings, fmt.Errorf("encode settings: %w", err)
	}
	return req.Settings, s.Store.Mutate(ctx, func(tx *store.Tx) error {
		_, err := tx.Exec(`INSERT INTO settings (name, value) VALUES ('nodes', $1) ON CONFLICT (name) DO UPDATE SET value = excluded.value`, string(text))
		if err != nil {
			return fmt.Errorf("store settings: %w", err)
		}
		return event.Record(tx, api.Event{Kind: "settings_stored", Message: "of all nodes: " + string(text)})
	})
}

// PutNodeSettings is api.PutNodeSettings.
func (s *Service) PutNodeSettings(ctx context.Context, req api.PutNodeSettingsRequest) (n api.Node, err error) {
	text, err := json.Marshal(req.Settings)
	if err != nil {
		return n, fmt.Errorf("encode settings: %w", err)
	}
	err = s.Store.Mutate(ctx, func(tx *store.Tx) error {
		if n, err = s.get(tx, req.Node); err != nil {
			return err
		}
		switch {
		case n.Status == api.StatusLeft, n.Status == api.StatusRevoked:
			return api.Errorf(api.NodeInactive, "node %s is %s; nobody would learn of its settings", n.Name, n.Status)
		case req.Tier != nil && n.Tier != nil && *req.Tier > *n.Tier:
			return api.Errorf(api.TierTooLow, "node %s was installed with tier %d, which only its machine can raise", n.Name, *n.Tier)
		}
		if _, err := tx.Exec(`UPDATE nodes SET settings = $2 WHERE id = $1`, n.ID, string(text)); err != nil {
			return fmt.Errorf("store settings: %w", err)
		}
		tx.After(func() { s.Hub.Nudge(n.ID) })
		if n, err = s.get(tx, n.ID); err != nil {
			return err
		}
		return event.Record(tx, api.Event{Kind: "settings_stored", NodeID: n.ID, Message: string(text)})
	})
	return n, err
}
