package dispatch_test

import (
	"context"
	"crypto/ed25519"
	"encoding/json"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/dispatch"
	"github.com/beckon-fleet/beckon/agent/internal/journal"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

// fixture is a dispatcher with a real journal, a fake server and configurable
// handlers.
type fixture struct {
	*dispatch.Dispatcher
	t        *testing.T
	journal  *journal.Journal
	path     string
	ctx      context.Context
	cancel   context.CancelFunc
	signer   seal.Signer
	seq      int64
	tier     *int
	omitKind string // command kind to leave unregistered

	ackFunc func(id string) error                                   // the server's response to an ack
	handle  func(ctx context.Context, app string) ([]string, error) // app is the payload's app ID
	probe   func(ctx context.Context) (bool, error)                 // reports whether a restart took effect

	mu             sync.Mutex
	acks           []string // command IDs
	ran            []string // app IDs, in handler start order
	secretVersions []int64  // secret versions passed to deploy handlers
	events         []string
	notifications  int
}

// withFixture calls fn with a started fixture in a synctest bubble.
func withFixture(t *testing.T, fn func(f *fixture)) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, filepath.Join(t.TempDir(), "journal.db"))
		f.start()
		defer f.shutdown()
		fn(f)
	})
}

func newFixture(t *testing.T, path string) *fixture {
	_, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	return &fixture{
		t: t, path: path, signer: seal.Signer{ID: seal.KeyID(private.Public().(ed25519.PublicKey)), Private: private},
		ackFunc: func(string) error { return nil },
		handle:  func(context.Context, string) ([]string, error) { return nil, nil },
		probe:   func(context.Context) (bool, error) { return false, nil },
	}
}

// start opens the journal and resumes its commands, as the agent does at
// startup.
func (f *fixture) start() {
	f.t.Helper()
	var err error
	if f.journal, err = journal.Open(f.path, time.Now); err != nil {
		f.t.Fatal(err)
	}
	f.ctx, f.cancel = context.WithCancel(context.Background())
	f.Dispatcher = dispatch.New(dispatch.Config{
		Node: "node_1", Keys: f, Tier: f, Acker: f, Events: f, Results: f,
		Journal: f.journal, Clock: time.Now, Log: slog.New(slog.DiscardHandler),
		Backoff: func(_ error, failures int) time.Duration { return time.Duration(failures) * time.Second },
	})
	f.registerHandlers()
	if err := f.Resume(f.ctx); err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) registerHandlers() {
	d := f.Dispatcher
	if f.omitKind != "deploy" {
		dispatch.HandleWithSecrets(d, api.Deploy,
			func(ctx context.Context, p api.DeployPayload, secrets api.CommandSecrets) (res api.DeployResult, err error) {
				f.locked(func() {
					for _, set := range secrets.Sets {
						f.secretVersions = append(f.secretVersions, set.Version)
					}
				})
				_, err = f.run(ctx, p.AppID)
				return res, err
			})
	}
	if f.omitKind != "stop" {
		dispatch.Handle(d, api.Stop, func(ctx context.Context, p api.ServicesPayload) (res api.DeploymentReport, err error) {
			output, err := f.run(ctx, p.AppID)
			res.Message = strings.Join(output, "")
			return res, err
		})
	}
	dispatch.Handle(d, api.Restart, func(ctx context.Context, p api.ServicesPayload) (res api.DeploymentReport, err error) {
		_, err = f.run(ctx, p.AppID)
		return res, err
	}, func(ctx context.Context, _ api.ServicesPayload) (api.DeploymentReport, string, error) {
		done, err := f.probe(ctx)
		return api.DeploymentReport{DeploymentID: "probed"}, fmt.Sprint("restarted: ", done), err
	})
	dispatch.Handle(d, api.Start,
		func(context.Context, api.ServicesPayload) (res api.DeploymentReport, err error) { return res, nil })
	dispatch.Handle(d, api.RemoveVolume,
		func(context.Context, api.RemoveVolumePayload) (res api.RemoveVolumeResult, err error) {
			return res, nil
		})
	dispatch.Handle(d, api.SyncRoutes,
		func(context.Context, api.SyncRoutesPayload) (res api.SyncRoutesResult, err error) { return res, nil })
	dispatch.Handle(d, api.Diagnostics,
		func(context.Context, api.DiagnosticsPayload) (res api.Diagnosis, err error) { return res, nil })
	handleAsNoOp(d, api.BuildImage)
	handleAsNoOp(d, api.DBProvision)
	handleAsNoOp(d, api.DBStop)
	handleAsNoOp(d, api.DBRemove)
	handleAsNoOp(d, api.DBBackup)
	handleAsNoOp(d, api.DBRestore)
	handleAsNoOp(d, api.DBVerify)
	handleAsNoOp(d, api.DBImport)
	handleAsNoOp(d, api.DBExport)
	handleAsNoOp(d, api.UploadBackup)
	handleAsNoOp(d, api.PruneBackups)
	handleAsNoOp(d, api.VolumeBackup)
	handleAsNoOp(d, api.VolumeRestore)
	handleAsNoOp(d, api.VolumeVerify)
	dispatch.Handle(d, api.DBPurge, func(ctx context.Context, p api.DBPayload) (res api.EmptyResult, err error) {
		_, err = f.run(ctx, p.DatabaseID)
		return res, err
	})
	dispatch.Handle(d, api.Remove, func(ctx context.Context, p api.RemovePayload) (res api.RemoveResult, err error) {
		_, err = f.run(ctx, p.AppID)
		return res, err
	})
}

func handleAsNoOp[P api.Payload, R any](d *dispatch.Dispatcher, k api.Kind[P, R]) {
	dispatch.Handle(d, k, func(context.Context, P) (res R, err error) { return res, nil })
}

func (f *fixture) run(ctx context.Context, app string) ([]string, error) {
	f.locked(func() { f.ran = append(f.ran, app) })
	return f.handle(ctx, app)
}

// canary is the secret value in every ack response. Each response gives the secret
// a new version number.
const canary = "canary-secret"

func (f *fixture) Ack(_ context.Context, id string) (secrets api.CommandSecrets, err error) {
	var respond func(string) error
	f.locked(func() {
		f.acks = append(f.acks, id)
		respond = f.ackFunc
		values := map[string]string{"PASSWORD": canary}
		secrets.Sets = []api.SecretSet{{Name: "db", Version: int64(len(f.acks)), Values: values}}
	})
	return secrets, respond(id)
}

func (f *fixture) Tier() (tier *int) {
	f.locked(func() { tier = f.tier })
	return tier
}

func (f *fixture) setTier(to api.Tier) {
	tier := int(to)
	f.locked(func() { f.tier = &tier })
}

// setAckFunc changes how the fake server responds to acks.
func (f *fixture) setAckFunc(respond func(id string) error) { f.locked(func() { f.ackFunc = respond }) }

func (f *fixture) SigningKeys() seal.Keys {
	return seal.Keys{f.signer.ID: f.signer.Private.Public().(ed25519.PublicKey)}
}

func (f *fixture) Notify() { f.locked(func() { f.notifications++ }) }

func (f *fixture) Record(kind, message string) {
	f.locked(func() { f.events = append(f.events, kind+": "+message) })
}

func (f *fixture) locked(fn func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	fn()
}

// shutdown cancels running handlers and closes the journal. Their commands
// remain in the Started step, as they would after a crash.
func (f *fixture) shutdown() {
	f.t.Helper()
	f.cancel()
	f.Wait()
	if err := f.journal.Close(); err != nil {
		f.t.Error(err)
	}
}

func (f *fixture) restart() {
	f.t.Helper()
	f.shutdown()
	f.start()
}

// receive passes items to the dispatcher and fails the test on error.
func (f *fixture) receive(items ...json.RawMessage) {
	f.t.Helper()
	if err := f.Receive(f.ctx, items); err != nil {
		f.t.Fatal(err)
	}
}

// sign returns a command item containing document, signed for node.
func (f *fixture) sign(node, document string) json.RawMessage {
	f.t.Helper()
	f.seq++
	item, err := json.Marshal(api.CommandItem{
		Envelope: f.signer.Sign(seal.TagCommand, node, f.seq, []byte(document)), State: api.Delivered,
	})
	if err != nil {
		f.t.Fatal(err)
	}
	return item
}

// command returns an unsigned command with the default TTL.
func (f *fixture) command(id, kind, payload string) api.Command {
	return api.Command{
		ID:        id,
		Kind:      kind,
		CreatedAt: time.Now(),
		ExpiresAt: time.Now().Add(api.DefaultCommandTTL),
		Payload:   json.RawMessage(payload),
	}
}

func (f *fixture) item(c api.Command) json.RawMessage {
	f.t.Helper()
	data, err := json.Marshal(c)
	if err != nil {
		f.t.Fatal(err)
	}
	return f.sign("node_1", string(data))
}

// stopItem returns a signed stop command for app in the given lane.
func (f *fixture) stopItem(id, lane, app string) json.RawMessage {
	f.t.Helper()
	return f.item(f.command(id, "stop", appPayload(lane, app)))
}

// appPayload returns a command payload. It uses lane as the app name, because the
// dispatcher queues commands by app name. It uses app as the app ID, which the
// handlers record for wantRuns.
func appPayload(lane, app string) string { return fmt.Sprintf(`{"app_id": %q, "app": %q}`, app, lane) }

func (f *fixture) restartItem(id, lane, app string) json.RawMessage {
	f.t.Helper()
	return f.item(f.command(id, "restart", appPayload(lane, app)))
}

func (f *fixture) deployItem(id, lane, app string) json.RawMessage {
	f.t.Helper()
	return f.item(f.command(id, "deploy", deployPayload(lane, app)))
}

func deployPayload(lane, app string) string {
	return fmt.Sprintf(`{"deployment_id": "dep_1", "revision": 1, "spec": {"services": {"web": {"image": "x"}}},
		"app_id": %q, "app": %q}`, app, lane)
}

func (f *fixture) entry(id string) *journal.Entry {
	f.t.Helper()
	e, err := f.journal.Get(id)
	if err != nil {
		f.t.Fatal(err)
	}
	return e
}

// wantResult checks a command's status and reason and returns its result.
func (f *fixture) wantResult(id string, status api.Outcome, reason string) api.Result {
	f.t.Helper()
	e := f.entry(id)
	if e == nil || e.Result == nil {
		f.t.Errorf("%s has no result: %.200s", id, fmt.Sprintf("%+v", e))
		return api.Result{}
	}
	if err := (api.ResultRequest{ID: id, Result: *e.Result}).Validate(); err != nil {
		f.t.Errorf("result of %s is invalid: %v", id, err)
	}
	if e.Result.Status != status || e.Result.Reason != reason {
		f.t.Errorf("%s: result = %s %q (%s), want %s %q",
			id, e.Result.Status, e.Result.Reason, e.Result.Error, status, reason)
	}
	return *e.Result
}

// wantStep checks a command's journal step.
func (f *fixture) wantStep(id string, want journal.Step) {
	f.t.Helper()
	if e := f.entry(id); e == nil || e.Step != want {
		f.t.Errorf("%s: entry = %.200s, want step %s", id, fmt.Sprintf("%+v", e), want)
	}
}

// wantRuns checks that handlers started for exactly these apps, in order.
func (f *fixture) wantRuns(want ...string) {
	f.t.Helper()
	f.mu.Lock()
	defer f.mu.Unlock()
	if !slices.Equal(f.ran, want) {
		f.t.Errorf("handlers ran for %v, want %v", f.ran, want)
	}
}

// wantEvent checks that exactly one event was recorded, with the given kind and
// substrings, and then clears it.
func (f *fixture) wantEvent(kind string, substr ...string) {
	f.t.Helper()
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.events) != 1 || !strings.HasPrefix(f.events[0], kind+": ") {
		f.t.Errorf("events = %q, want one %s", f.events, kind)
	} else {
		for _, s := range substr {
			if !strings.Contains(f.events[0], s) {
				f.t.Errorf("event %q does not contain %q", f.events[0], s)
			}
		}
	}
	f.events = nil
}

// slowHandler takes one minute.
func (f *fixture) slowHandler(ctx context.Context, _ string) ([]string, error) {
	return nil, sleep(ctx, time.Minute)
}

// sleep waits until d elapses or ctx is done.
func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}
