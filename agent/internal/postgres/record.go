package postgres

import (
	"cmp"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/durable"
)

// A record is the desired state of a database. It is first written once the
// database has run, so a database with a record must never be initialized again.
// The record remains if the machine joins again as a new node; the server then decides
// whether that node owns the database.
type record struct {
	ID    string           `json:"id"`
	Spec  api.DatabaseSpec `json:"spec"`
	Image api.NodeImage    `json:"image"`
	// SCRAM verifier of the app's password.
	Verifier string `json:"verifier"`
	// ID of the last db.provision command that succeeded.
	ProvisionedBy string `json:"provisioned_by,omitempty"`
	Stopped       bool   `json:"stopped,omitempty"`
	// Set while a db.provision command may replace the container and, if the
	// command fails, until its changes are reverted. At all other times the
	// container is left as it is, even if another version of the agent would
	// configure it differently.
	Replacing bool `json:"replacing,omitempty"`
	// Set before the data is deleted. The record stays until the backups are purged.
	Removed bool `json:"removed,omitempty"`
}

func (r record) validate() error {
	if !verifierPattern.MatchString(r.Verifier) {
		return errors.New("invalid password verifier")
	}
	return api.DBProvisionPayload{DatabaseID: r.ID, DatabaseSpec: r.Spec}.Validate()
}

// A recordStore is a directory with the file ID.json for each record.
type recordStore string

func (s recordStore) path(id string) string { return filepath.Join(string(s), id+".json") }

// load reads all records. It quarantines corrupt ones, whose containers keep
// running until a db.provision command takes them over.
func (s recordStore) load(log *slog.Logger) (records []*record, err error) {
	entries, err := os.ReadDir(string(s))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	for _, entry := range entries {
		id, ok := strings.CutSuffix(entry.Name(), ".json")
		if !ok {
			continue
		}
		r, cause := s.read(id)
		if cause == nil {
			records = append(records, r)
			continue
		}
		moved, err := durable.Quarantine(s.path(id), time.Now())
		if err != nil {
			return nil, err
		}
		log.Error("quarantined a corrupt database record; run 'beckon db start' to recreate it",
			"database", id, "moved_to", moved, "err", cause)
	}
	return records, durable.RemoveTempFiles(string(s))
}

func (s recordStore) read(id string) (*record, error) {
	data, err := os.ReadFile(s.path(id))
	if err != nil {
		return nil, err
	}
	r := new(record)
	if err := json.Unmarshal(data, r); err != nil {
		return nil, err
	}
	if r.ID != id {
		return nil, errors.New("the ID does not match the file name")
	}
	return r, r.validate()
}

func (s recordStore) save(r record) error {
	data, err := json.MarshalIndent(r, "", "  ")
	if err := cmp.Or(err, durable.EnsurePrivateDir(string(s))); err != nil {
		return err
	}
	return durable.Write(s.path(r.ID), append(data, '\n'), 0o600)
}

func (s recordStore) delete(id string) error { return os.RemoveAll(s.path(id)) }
