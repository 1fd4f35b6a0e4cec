// Package backup writes all that a server is into one file, and puts it
// back. The file is a tar.gz, encrypted by age where somebody gives a passphrase:
// what is in it can be had without us.
package backup

import (
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/pki"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// What a backup holds, in this order, under the names that it has in a data folder.
const (
	DatabaseFile  = "beckon.db" // SQLite, whichever database the server has
	keys          = pki.KeysFile
	SecretKeyFile = "secret.key"    // wherever the server has it
	UploadsDir    = "files"         // that operators uploaded, each under the name of its hash
	manifest      = "manifest.json" // the last: a backup without one was cut off
)

// format is what this version writes, and the newest that it reads.
const format = 1

// Manifest says what is in a backup.
type Manifest struct {
	Format  int       `json:"format"`
	Version string    `json:"version"` // of the server that wrote it
	At      time.Time `json:"at"`      // all that was acknowledged before is in it
	CA      string    `json:"ca_sha256"`
	store.Contents
	SHA256  map[string]string   `json:"sha256"`            // of each part, by its name
	Damaged []string            `json:"damaged,omitempty"` // ids of uploaded files that were damaged, and are left out
	Removed []string            `json:"removed,omitempty"` // ids of those that the server removed meanwhile: a restore forgets them
	Audit   api.AuditCheckpoint `json:"audit"`             // the newest entry of the audit that is in it
}

// point is one at which a backup or a restore can be killed, by package fault.
type point string

const (
	copied     point = "backup copied"
	finished   point = "backup finished"
	unpacked   point = "restore unpacked"
	waits      point = "restore waits"
	filled     point = "restore filled"
	begun      point = "restore decided"
	movingAway point = "restore moving away"
	movingIn   point = "restore moving in"
)
