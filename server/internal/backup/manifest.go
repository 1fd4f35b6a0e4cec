// Package backup backs up and restores a server's database, keys and uploads. A
// backup is a tar.gz file, optionally encrypted with an age passphrase, so it
// can also be read with standard tools.
package backup

import (
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/blob"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// The entries of a backup, in archive order. The names match those in a data
// directory.
const (
	DatabaseFile  = "beckon.db"        // always SQLite, even if the server uses PostgreSQL
	SecretKeyFile = "secret.key"       // included even if stored outside the data directory
	uploadsDir    = string(blob.Files) // each upload is named by its SHA-256 hash
	manifestFile  = "manifest.json"    // last, so its absence indicates truncation
)

// formatVersion is the format that this package writes, and the newest it
// reads.
const formatVersion = 2

// Manifest describes the contents of a backup. A backup omits the off-node copies of
// database and volume backups, but includes their encryption keys.
type Manifest struct {
	Format  int       `json:"format"`
	Version string    `json:"version"` // version of the server that wrote it
	At      time.Time `json:"at"`      // all writes committed before this time are included
	CA      string    `json:"ca_sha256"`
	store.Contents
	SHA256         map[string]string   `json:"sha256"`                   // hex hash of each entry, by name
	DamagedUploads []string            `json:"damaged,omitempty"`        // IDs of uploads omitted as corrupt or missing
	DeletedUploads []string            `json:"removed,omitempty"`        // IDs of uploads deleted during the backup
	OmittedCopies  int                 `json:"omitted_copies,omitempty"` // number of copies left in backup storage
	OmittedImages  bool                `json:"omitted_images,omitempty"` // the built-in registry was not empty
	Audit          api.AuditCheckpoint `json:"audit"`                    // latest audit entry included

	// OmittedAgentBinaries is the number of agent binaries, which backups leave out.
	OmittedAgentBinaries int `json:"omitted_agent_binaries,omitempty"`
}

// crashPoint names a place where tests can kill the process. See package fault.
type crashPoint string

const (
	crashCopied     crashPoint = "backup copied"
	crashFinished   crashPoint = "backup finished"
	crashUnpacked   crashPoint = "restore unpacked"
	crashPending    crashPoint = "restore pending"
	crashImported   crashPoint = "restore imported"
	crashCommitted  crashPoint = "restore committed"
	crashArchiving  crashPoint = "restore archiving"
	crashInstalling crashPoint = "restore installing"
)
