package node

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

const (
	// globalSettings is an SQL expression for the settings shared by all nodes.
	globalSettings = `COALESCE((SELECT value FROM settings WHERE name = 'nodes'), '{}')`
	// settingsColumns selects the two fields of layeredSettings from nodes.
	settingsColumns = `settings, ` + globalSettings
)

// layeredSettings holds a node's own settings and the global ones, which apply
// to the fields that the node's settings leave unset.
type layeredSettings struct{ node, global api.Settings }

func (l layeredSettings) merged() api.Settings { return l.node.WithDefaults(l.global) }

func (l layeredSettings) config() (api.Config, error) {
	settings := l.merged()
	data, err := json.Marshal(settings)
	sum := sha256.Sum256(data)
	return api.Config{Digest: hex.EncodeToString(sum[:8]), Settings: settings}, err
}

// DesiredConfig returns the node's settings merged with the global settings.
func DesiredConfig(tx *store.Tx, id string) (api.Config, error) {
	var settings layeredSettings
	err := tx.QueryRow(`SELECT `+settingsColumns+` FROM nodes WHERE id = $1`, id).
		Scan(store.JSON(&settings.node), store.JSON(&settings.global))
	if err != nil {
		return api.Config{}, fmt.Errorf("read settings: %w", err)
	}
	return settings.config()
}

// GlobalSettings returns the default settings for all nodes.
func GlobalSettings(tx *store.Tx) (settings api.Settings, err error) {
	if err := tx.QueryRow(`SELECT ` + globalSettings).Scan(store.JSON(&settings)); err != nil {
		return settings, fmt.Errorf("read settings: %w", err)
	}
	return settings, nil
}
