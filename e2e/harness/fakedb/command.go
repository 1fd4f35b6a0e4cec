package fakedb

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// payload has the fields of all simulated commands.
type payload struct {
	DatabaseID string `json:"database_id"`
	api.DatabaseSpec
	App            string           `json:"app"`
	Volume         string           `json:"volume"`
	BackupID       string           `json:"backup_id"`
	SafetyBackupID string           `json:"safety_backup_id"`
	FinalBackupID  string           `json:"final_backup_id"`
	Source         api.BackupSource `json:"source"`
	Dump           *api.Download    `json:"upload"`
	api.Upload
}

// execute simulates a command, including any file upload or download, and returns the
// command's output.
func (s session) execute(ctx context.Context, c api.Command, secrets api.CommandSecrets) (any, error) {
	var p payload
	if err := json.Unmarshal(c.Payload, &p); err != nil {
		return nil, err
	}
	s.mu.Lock()
	file := s.backups[cmp.Or(p.Source.BackupID, p.BackupID)]
	s.mu.Unlock()

	var err error
	switch download := cmp.Or(p.Dump, p.Source.Copy); {
	case c.Kind == api.DBProvision.Name():
		if err := s.addNetwork(p.DatabaseID); err != nil {
			return api.EmptyResult{}, err
		}
	case p.TransferID != "":
		return api.EmptyResult{}, s.upload(ctx, p.Upload, file)
	case strings.HasPrefix(secrets.ImportURL, InvalidDumpURL):
		summary := api.ImportSummary{Format: "plain", ReadBytes: 2048, SourceVersion: "15.4", ErrorLine: 2}
		return summary, errors.New(`line 2: ERROR: syntax error at or near "TABEL"`)
	case secrets.ImportURL != "":
		file = []byte("-- downloaded\n")
	case download != nil:
		if file, err = s.download(ctx, *download, secrets.FileKeys[download.TransferID]); err != nil {
			return api.EmptyResult{}, err
		}
	}
	return s.apply(c, p, file), nil
}

func (s session) addNetwork(databaseID string) error {
	var namespace struct{ Name string }
	data, err := os.ReadFile(filepath.Join(s.stateDir, "namespace.json"))
	if err == nil {
		err = json.Unmarshal(data, &namespace)
	}
	if err == nil {
		s.engine.AddNetwork(namespace.Name + "-db_" + databaseID + "_" + api.DefaultNetwork)
	}
	return err
}

// apply applies a command to the node's simulated databases and backups, and returns
// the command's output. file is the dump or backup that the command reads.
func (n *Node) apply(c api.Command, p payload, file []byte) any {
	n.mu.Lock()
	defer n.mu.Unlock()
	db := n.databases[p.DatabaseID]
	var result api.BackupResult
	if id := cmp.Or(p.BackupID, p.SafetyBackupID, p.FinalBackupID); id != "" {
		result.Backup = n.takeBackup(id, p, db)
	}
	switch c.Kind {
	case api.DBProvision.Name():
		if db == nil {
			db = &database{content: []byte("-- empty\n")}
			n.databases[p.DatabaseID] = db
		}
		db.start(c.ID, p)
		return db.status
	case api.DBStop.Name():
		db.status.State, db.status.DatabaseUsage = api.DatabaseStopped, api.DatabaseUsage{}
		db.log("database system is shut down")
		return db.status
	case api.DBRestore.Name(), api.DBImport.Name():
		db.content = file
	case api.DBRemove.Name():
		delete(n.databases, p.DatabaseID)
	}
	return result
}

// takeBackup backs up db, or the payload's volume if db is nil.
func (n *Node) takeBackup(id string, p payload, db *database) *api.LocalBackup {
	b := &api.LocalBackup{BackupID: id, CreatedAt: time.Now().UTC()}
	content := []byte("files of " + p.Volume)
	b.Subject = api.Subject{Type: api.SubjectVolume, App: p.App, Volume: p.Volume}
	if db != nil {
		content, b.Version = db.content, db.status.Spec.Version
		b.Subject = api.Subject{Type: api.SubjectDatabase, DatabaseID: p.DatabaseID, Database: db.status.Spec.Name}
	}
	n.backups[id] = content
	b.SizeBytes, b.SHA256 = int64(len(content)), fmt.Sprintf("%x", sha256.Sum256(content))
	return b
}

func (db *database) start(commandID string, p payload) {
	db.status = api.DatabaseStatus{
		DatabaseID: p.DatabaseID, State: api.DatabaseRunning, Spec: &p.DatabaseSpec, ProvisionedBy: commandID,
		DatabaseUsage: api.DatabaseUsage{
			UsedBytes: new(int64(UsedBytes)), Connections: new(3), ReadOnly: p.StorageBytes <= UsedBytes,
		},
	}
	db.log(fmt.Sprint("starting PostgreSQL ", p.Version))
	db.log(`listening on IPv4 address "0.0.0.0", port 5432`)
	db.log("database system is ready to accept connections")
}

func (db *database) log(message string) {
	at := time.Now().UTC().Add(time.Duration(len(db.newLogs)) * time.Millisecond)
	db.newLogs = append(db.newLogs, api.DatabaseLogLine{At: at, Line: "LOG:  " + message})
}
