package state

import (
	"errors"
	"io/fs"
	"os"

	"github.com/beckon-fleet/beckon/api"
)

// Secrets holds all secret sets assigned to the node.
type Secrets struct {
	NodeID string          `json:"node_id"`
	Seq    int64           `json:"seq"` // an update from the server must have a higher Seq
	Cursor int64           `json:"cursor"`
	Sets   []api.SecretSet `json:"sets"`
}

// Secrets reads the secret sets from disk; they are not cached in memory. The
// result is empty if the file is missing or belongs to another node.
func (d *Dir) Secrets(node string) (s Secrets, err error) {
	err = d.load(secretsFile, &s)
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	if err != nil || s.NodeID != node {
		s = Secrets{}
	}
	return s, err
}

// SaveSecrets replaces the stored secret sets.
func (d *Dir) SaveSecrets(s Secrets) error { return d.write(secretsFile, s) }

// DeleteSecrets removes the stored secret sets. They are never quarantined,
// because that would leave a copy behind.
func (d *Dir) DeleteSecrets() error { return os.RemoveAll(d.Path(secretsFile)) }
