package catalog_test

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/internal/agechunk"
	"github.com/beckon-fleet/beckon/server/internal/blob"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/fleetpause"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/transfer"
	"github.com/beckon-fleet/beckon/server/internal/wiring"
)

// fixture is a fleet with two nodes, "a" and "b", and a database "orders" on node "a".
type fixture struct {
	*servertest.Fleet
	t       *testing.T
	ctx     context.Context // authenticated as an admin
	a, b    *fakeNode
	orders  api.Database
	storage *flakyStorage
}

// flakyStorage is backup storage that can be unreachable or appear empty.
type flakyStorage struct {
	blob.Bucket
	down, unmounted bool
}

func (s *flakyStorage) Put(ctx context.Context, name string, r io.Reader, size int64) error {
	if s.down {
		return errors.New("connection refused")
	}
	return s.Bucket.Put(ctx, name, r, size)
}

func (s *flakyStorage) List(ctx context.Context, dir string) ([]blob.Object, error) {
	if s.unmounted {
		return nil, nil
	}
	return s.Bucket.List(ctx, dir)
}

func (s *flakyStorage) Get(ctx context.Context, name string, offset, length int64) (io.ReadCloser, error) {
	if strings.Contains(name, "archived") {
		return nil, errors.New("the object is archived")
	}
	return s.Bucket.Get(ctx, name, offset, length)
}

func forEachBackend(t *testing.T, fn func(*testing.T, *fixture)) {
	t.Helper()
	servertest.EachDB(t, func(t *testing.T, fleet *servertest.Fleet) {
		f := &fixture{Fleet: fleet, t: t, ctx: servertest.Admin(t)}
		f.storage = &flakyStorage{Bucket: f.Config.BackupStorage}
		f.Reconfigure(func(cfg *wiring.Config) { cfg.BackupStorage = f.storage })
		f.a, f.b = f.addNode("a"), f.addNode("b")
		f.orders = f.createDatabase(api.CreateDatabaseRequest{
			Name: "orders", Node: "a", Version: 16, StorageBytes: 1 << 30,
		})
		f.a.data[f.orders.ID] = "v1"
		fn(t, f)
	})
}

func (f *fixture) check(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) must(_ any, err error) {
	f.t.Helper()
	f.check(err)
}

func equal[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s = %+v, want %+v", what, got, want)
	}
}

func contains(t *testing.T, what, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) {
		t.Errorf("%s = %q, want it to contain %q", what, got, want)
	}
}

// settle runs the server's background work and the online nodes until there is
// nothing left to do.
func (f *fixture) settle() {
	f.t.Helper()
	ctx := f.t.Context()
	for before := -1; before != f.Count(f.t, `FROM events`); {
		before = f.Count(f.t, `FROM events`)
		for _, n := range []*fakeNode{f.a, f.b} {
			n.runQueuedCommands()
		}
		if err := f.Transfers.Sweep(ctx); !f.storage.down {
			f.check(err)
		}
		f.check(errors.Join(f.Backups.Reconcile(ctx), f.Backups.ProcessServerBackups(ctx)))
	}
}

// advance moves the clock forward, then sends heartbeats from the online nodes.
func (f *fixture) advance(d time.Duration) {
	f.t.Helper()
	f.Clock.Advance(d)
	// After a clock jump, the server waits several intervals before it marks nodes offline.
	for range 5 {
		for _, n := range []*fakeNode{f.a, f.b} {
			if !n.offline {
				n.OfferDatabases(f.t)
			}
		}
		f.FlushAndSweep(f.t)
		f.Clock.Advance(api.HeartbeatInterval)
	}
	f.check(f.Commands.Expire(f.t.Context()))
	f.settle()
}

// finishOperation takes the results of a call that started an operation, runs the
// fleet until it is idle, and returns the operation's final state.
func (f *fixture) finishOperation(res api.OperationResponse, err error) api.Operation {
	f.t.Helper()
	f.check(err)
	f.settle()
	return f.Operation(f.t, res.ID)
}

// finishSuccessfully is like finishOperation, but fails the test unless the
// operation succeeded.
func (f *fixture) finishSuccessfully(res api.OperationResponse, err error) api.Operation {
	f.t.Helper()
	op := f.finishOperation(res, err)
	if op.State != api.OperationSucceeded {
		f.t.Fatalf("operation = %+v, want it to have succeeded", op)
	}
	return op
}

func databaseRequest(database string) api.DatabaseActionRequest {
	return api.DatabaseActionRequest{Database: database}
}

func (f *fixture) createDatabase(req api.CreateDatabaseRequest) api.Database {
	f.t.Helper()
	f.finishSuccessfully(f.Backups.CreateDatabase(f.ctx, req))
	return f.Database(f.t, req.Name)
}

// backUp takes a manual backup of the database "orders".
func (f *fixture) backUp() api.Backup {
	f.t.Helper()
	return f.getBackup(f.finishSuccessfully(f.Backups.BackupDatabase(f.ctx, databaseRequest("orders"))).BackupID)
}

func (f *fixture) restore(database, backup string) (api.OperationResponse, error) {
	return f.Backups.RestoreDatabase(f.ctx, api.RestoreDatabaseRequest{
		DatabaseActionRequest: databaseRequest(database), Backup: backup,
	})
}

func (f *fixture) getBackup(id string) api.Backup {
	f.t.Helper()
	b, err := f.Backups.Get(f.ctx, api.BackupRequest{ID: id})
	f.check(err)
	return b
}

// listBackups returns the backups of the named schedule, newest first. If schedule
// is empty, it returns all backups.
func (f *fixture) listBackups(schedule string) []api.Backup {
	f.t.Helper()
	page, err := f.Backups.List(f.ctx, api.ListBackupsRequest{})
	f.check(err)
	return slices.DeleteFunc(page.Items, func(b api.Backup) bool { return b.Schedule != cmp.Or(schedule, b.Schedule) })
}

// putSchedule creates or updates a backup schedule for the database "orders".
func (f *fixture) putSchedule(name string, p api.BackupPolicy) {
	f.t.Helper()
	f.must(f.Backups.PutSchedule(f.ctx, api.PutBackupScheduleRequest{Name: name, Database: "orders", BackupPolicy: p}))
}

func (f *fixture) schedules() []api.BackupSchedule {
	f.t.Helper()
	page, err := f.Backups.ListSchedules(f.ctx, api.ListBackupsRequest{})
	f.check(err)
	return page.Items
}

// countStoredCopies returns the number of node backups in backup storage.
func (f *fixture) countStoredCopies() int {
	f.t.Helper()
	objects, err := f.storage.Bucket.List(f.ctx, "copies")
	f.check(err)
	return len(objects) / 2 // data and manifest
}

// simulateServerRestore simulates a restore of the server from a backup, which pauses the
// fleet.
func (f *fixture) simulateServerRestore() {
	f.t.Helper()
	f.Clock.Advance(time.Second)
	f.check(f.Store.Update(f.ctx, func(tx *store.Tx) error {
		_, err := event.BeginTimeline(tx, tx.Now)
		return errors.Join(err, fleetpause.Set(tx), transfer.DiscardAfterRestore(tx))
	}))
}

func (f *fixture) resume() {
	f.t.Helper()
	f.check(f.Store.Update(f.ctx, fleetpause.Clear))
	f.settle()
}

// A fakeNode is a scripted agent whose databases and volumes hold one string each.
// It uploads and downloads its files through the server's real transfer service.
type fakeNode struct {
	*servertest.Agent
	f               *fixture
	data            map[string]string // by database ID or APP/VOLUME
	specs           map[string]api.DatabaseSpec
	files           map[string]localFile  // by backup ID
	results         map[string]api.Result // canned results, by command kind
	heldCommandKind string                // a kind of command that is left in the queue
	offline         bool
	ran             []string // kinds of the commands that it has run
}

type localFile struct {
	api.LocalBackup
	content string
}

func (f *fixture) addNode(name string) *fakeNode {
	return &fakeNode{
		Agent: f.JoinDatabaseNode(f.t, name), f: f, data: map[string]string{}, specs: map[string]api.DatabaseSpec{},
		files: map[string]localFile{}, results: map[string]api.Result{},
	}
}

func (n *fakeNode) revoke() {
	n.f.t.Helper()
	n.offline = true
	n.f.must(n.Enroll.Revoke(n.f.ctx, api.RevokeNodeRequest{Node: n.ID}))
}

func (n *fakeNode) report() error {
	var report api.DatabaseReport
	for _, id := range slices.Sorted(maps.Keys(n.files)) {
		report.Backups = append(report.Backups, n.files[id].LocalBackup)
	}
	return n.ReportDatabases(n.f.t, report)
}

// addVolume creates the volume shop/data and returns its ID.
func (n *fakeNode) addVolume(content string) string {
	n.data["shop/data"] = content
	n.f.must(n.Apps.Report(n.Context(n.f.ctx), api.Report{Volumes: []api.VolumeStatus{{App: "shop", Key: "data"}}}))
	page, err := n.Apps.ListVolumes(n.f.ctx, api.ListVolumesRequest{Node: n.ID})
	n.f.check(err)
	return page.Items[0].ID
}

// runQueuedCommands runs the node's queued commands.
func (n *fakeNode) runQueuedCommands() {
	if n == nil || n.offline {
		return
	}
	t := n.f.t
	for _, raw := range n.Fetch(t).Commands {
		var item api.CommandItem
		var c api.Command
		n.f.check(json.Unmarshal(raw, &item))
		n.OpenEnvelope(t, seal.TagCommand, item.Envelope, &c)
		if c.Kind == n.heldCommandKind {
			continue
		}
		ack, err := n.Commands.Ack(n.Context(t.Context()), api.AckRequest{ID: c.ID, Capabilities: api.Capabilities()})
		n.f.check(err)
		var secrets api.CommandSecrets
		if len(ack.Sealed) > 0 {
			plaintext, err := seal.Open(seal.SealingKey(n.Key), seal.CommandInfo(n.ID, c.ID), ack.Sealed)
			n.f.check(errors.Join(err, json.Unmarshal(plaintext, &secrets)))
		}
		result, replaced := n.results[c.Kind]
		if !replaced {
			output, err := n.run(c, secrets)
			if result = servertest.Succeeded(t, output); err != nil {
				result.Status, result.Reason, result.Error = api.OutcomeFailed, string(api.AsError(err).Code), err.Error()
			}
		}
		n.ran = append(n.ran, c.Kind)
		n.f.must(n.Result(t, c.ID, result))
	}
}

func failure(message string) api.Result { return api.Result{Status: api.OutcomeFailed, Error: message} }

// nodePayload has the fields of all the payloads that a fakeNode handles.
type nodePayload struct {
	api.DatabaseSpec
	DatabaseID     string           `json:"database_id"`
	App            string           `json:"app"`
	Volume         string           `json:"volume"`
	BackupID       string           `json:"backup_id"`
	BackupIDs      []string         `json:"backup_ids"`
	SafetyBackupID string           `json:"safety_backup_id"`
	FinalBackupID  string           `json:"final_backup_id"`
	TransferID     string           `json:"transfer_id"`
	Recipient      string           `json:"recipient"`
	Source         api.BackupSource `json:"source"`
	Upload         *api.Download    `json:"upload"`
}

func (p nodePayload) key() string { return cmp.Or(p.DatabaseID, p.App+"/"+p.Volume) }

func (n *fakeNode) run(c api.Command, secrets api.CommandSecrets) (output any, err error) {
	var p nodePayload
	n.f.check(json.Unmarshal(c.Payload, &p))
	switch c.Kind {
	case "db.provision":
		n.specs[p.DatabaseID], n.data[p.DatabaseID] = p.DatabaseSpec, cmp.Or(n.data[p.DatabaseID], "empty")
		return api.DatabaseStatus{DatabaseID: p.DatabaseID, State: api.DatabaseRunning, ProvisionedBy: c.ID}, nil
	case "db.stop":
		return api.DatabaseStatus{DatabaseID: p.DatabaseID, State: api.DatabaseStopped}, nil
	case "db.backup", "volume.backup", "db.remove":
		return n.takeBackup(p, cmp.Or(p.BackupID, p.FinalBackupID)), nil
	case "db.restore", "volume.restore":
		content, err := n.read(p.Source, secrets, false)
		if err != nil {
			return nil, err
		}
		defer func() { n.data[p.key()] = content }()
		return n.takeBackup(p, p.SafetyBackupID), nil
	case "db.verify", "volume.verify":
		_, err = n.read(p.Source, secrets, true)
	case "db.import":
		content := "from " + secrets.ImportURL
		if p.Upload != nil {
			content = n.download(*p.Upload, secrets)
		}
		defer func() { n.data[p.key()] = content }()
		return api.DBImportResult{
			BackupResult: n.takeBackup(p, p.SafetyBackupID), ImportSummary: api.ImportSummary{Format: "plain"},
		}, nil
	case "backup.upload", "db.export":
		err = n.upload(p)
	case "backup.prune":
		for _, id := range p.BackupIDs {
			delete(n.files, id)
		}
	}
	return api.EmptyResult{}, err
}

func digest(content string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(content))) }

func (n *fakeNode) takeBackup(p nodePayload, id string) api.BackupResult {
	content := n.data[p.key()]
	if id == "" || content == "" {
		return api.BackupResult{}
	}
	b := api.LocalBackup{
		BackupID: id, Subject: api.Subject{Type: api.SubjectVolume, App: p.App, Volume: p.Volume},
		SizeBytes: int64(len(content)), SHA256: digest(content), CreatedAt: n.Clock.Now(),
	}
	if spec, ok := n.specs[p.DatabaseID]; ok {
		b.Subject = api.Subject{Type: api.SubjectDatabase, DatabaseID: p.DatabaseID, Database: spec.Name}
		b.Version = spec.Version
	}
	n.files[id] = localFile{b, content}
	return api.BackupResult{Backup: &b}
}

func (n *fakeNode) read(src api.BackupSource, secrets api.CommandSecrets, preferCopy bool) (string, error) {
	content := n.files[src.BackupID].content
	if src.Copy != nil && (preferCopy || content == "") {
		content = n.download(*src.Copy, secrets)
	}
	if digest(content) != src.SHA256 {
		return "", api.Errorf(api.NotFound, "the backup is missing or corrupt")
	}
	return content, nil
}

func (n *fakeNode) download(d api.Download, secrets api.CommandSecrets) string {
	file, err := n.Transfers.OpenDownload(n.Context(n.f.ctx), d.TransferID)
	n.f.check(err)
	key, err := agechunk.ParseKey(secrets.FileKeys[d.TransferID])
	n.f.check(err)
	plaintext, err := key.Decrypt([]byte(n.f.readAll(file)))
	n.f.check(err)
	return string(plaintext)
}

func (f *fixture) readAll(file transfer.Content) string {
	content, err := io.ReadAll(file)
	f.check(err)
	return string(content)
}

func (n *fakeNode) upload(p nodePayload) error {
	file, ok := n.files[p.BackupID]
	if !ok {
		return api.Errorf(api.NotFound, "the backup is not on this node")
	}
	ciphertext, err := agechunk.Encrypt(p.Recipient, []byte(file.content))
	n.f.check(err)
	req := api.PutTransferRequest{ID: p.TransferID, Complete: true}
	if _, err = n.Transfers.PutChunk(n.Context(n.f.ctx), req, bytes.NewReader(ciphertext)); err != nil {
		return fmt.Errorf("upload backup: %v", err)
	}
	return nil
}
