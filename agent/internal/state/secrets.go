package state

import (
	"errors"
	"io/fs"
	"os"

	"github.com/beckon-fleet/beckon/api"
)

// Secrets are the secret sets that the node was given last, all of them.
type Secrets struct {
	NodeID string          `json:"node_id"`
	Seq    int64           `json:"seq"` // an older document is not taken
	Cursor int64           `json:"cursor"`
	Sets   []api.SecretSet `json:"sets"`
}

// Secrets reads them from the disk, which alone keeps them; nothing, where the
// machine was another node then.
func (f *Dir) Secrets(node string) (s Secrets, err error) {
	err = f.load(secretsFile, &s)
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	if err != nil || s.NodeID != node {
		s = Secrets{}
	}
	return s, err
}

// SaveSecrets puts s in place of what was there.
func (f *Dir) SaveSecrets(s Secrets) error { return f.write(secretsFile, s) }

// DeleteSecrets leaves none: neither what was withdrawn nor what is damaged is put
// aside.
func (f *Dir) DeleteSecrets() error { return os.RemoveAll(f.Path(secretsFile)) }
