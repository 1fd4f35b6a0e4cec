package state

import (
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/beckon-fleet/beckon/api"
)

const (
	// DefaultPath is the default location of the state directory.
	DefaultPath = "/var/lib/beckon-agent"
	// AppKeysDir is the subdirectory with the keys that encrypt the desired
	// state of apps. It is deleted when the node is revoked or leaves.
	AppKeysDir = "app-keys"
	// MountsDir is the subdirectory with the files that containers mount.
	MountsDir = "mounts"

	namespaceFile = "namespace.json"
)

// Namespace distinguishes this agent's containers, networks and volumes from
// those of other agents that use the same engine. It survives a rejoin.
type Namespace struct {
	Name string `json:"name"`
	// HashKey is the HMAC key that keeps configuration hashes from revealing secrets.
	HashKey string `json:"hash_key"`
}

// Namespace returns the stored namespace, creating it if necessary. The name is
// derived from the directory's path, so an agent that has lost its state still
// finds its volumes.
func (d *Dir) Namespace() (Namespace, error) {
	var ns Namespace
	err := d.load(namespaceFile, &ns)
	if err == nil {
		if api.ValidName(ns.Name) && ns.HashKey != "" {
			return ns, nil
		}
		err = errors.New("invalid name or hash key")
	}
	if !errors.Is(err, fs.ErrNotExist) {
		if err := d.quarantine(namespaceFile, err); err != nil {
			return Namespace{}, err
		}
	}
	path, err := filepath.Abs(d.path)
	if err != nil {
		return Namespace{}, fmt.Errorf("state directory: %w", err)
	}
	ns = Namespace{Name: "beckon", HashKey: rand.Text()}
	if path != DefaultPath {
		sum := sha256.Sum256([]byte(path))
		ns.Name = fmt.Sprintf("beckon-%x", sum[:3])
	}
	return ns, d.write(namespaceFile, ns)
}

// replaceHashKey generates a new HashKey. That changes every configuration hash,
// so the next deploy of each app replaces all its instances.
func (d *Dir) replaceHashKey() error {
	ns, err := d.Namespace()
	if err != nil {
		return err
	}
	ns.HashKey = rand.Text()
	return d.write(namespaceFile, ns)
}
