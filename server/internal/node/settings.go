package node

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/fleetpause"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

const (
	// globalSettings is an SQL expression for the settings shared by all nodes.
	globalSettings = `COALESCE((SELECT value FROM settings WHERE name = 'nodes'), '{}')`
	// maxClusterTier is an SQL expression for the highest access tier that the config of
	// a Kubernetes cluster may have. Restoring a backup may undo an operator's
	// restriction on what a cluster collects, so after a restore the limit is tier 0
	// (collect no resources) until an operator resumes the fleet.
	maxClusterTier = `CASE WHEN kind <> 'kubernetes' THEN NULL WHEN ` + fleetpause.PausedSQL + ` THEN 0
		ELSE COALESCE(tier, 0) END`
	// settingsColumns selects the fields of layeredSettings from nodes.
	settingsColumns = `settings, ` + globalSettings + `, ` + maxClusterTier
)

// layeredSettings holds a node's own settings and the global ones, which apply
// to the fields that the node's settings leave unset.
type layeredSettings struct {
	node, global   api.Settings
	maxClusterTier *int // nil for a machine
}

// merged returns the settings in the node's config. For a cluster, they always
// include the effective tier, so that the digest covers the whole scope and the
// agent does not use a higher tier that its Helm release allows. The global tier is
// only for machines.
func (l layeredSettings) merged() api.Settings {
	settings := l.node.WithDefaults(l.global)
	if l.maxClusterTier != nil {
		settings.Tier = l.node.EffectiveTier(l.maxClusterTier)
	}
	return settings
}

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
		Scan(store.JSON(&settings.node), store.JSON(&settings.global), &settings.maxClusterTier)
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
