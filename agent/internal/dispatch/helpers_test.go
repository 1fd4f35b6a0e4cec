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
type rig struct {
	*dispatch.Dispatcher
	t       *testing.T
	journal *journal.Journal
	path    string
	ctx     context.Context
	stop    context.CancelFunc
	signer  seal.Signer
	seq     int64
	tier    *int
	without string // command kind to leave unregistered

	answer func(id string) error                                   // the server's response to an ack
	handle func(ctx context.Context, app string) ([]string, error) // app is the payload's app name
	look   func(ctx context.Context) (bool, error)                 // reports whether a restart took effect

	mu     sync.Mutex
	asked  []string // command IDs
	ran    []string // app names, in handler start order
	given  []int64  // secret versions passed to deploy handlers
	events []string
	done   int
}

// withFixture calls fn with a started fixture in a synctest bubble.
func bubble(t *testing.T, do func(r *rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, filepath.Join(t.TempDir(), "journal.db"))
		r.start()
		defer r.end()
		do(r)
	})
}

func newRig(t *testing.T, path string) *rig {
	_, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	return &rig{
		t: t, path: path, signer: seal.Signer{ID: seal.KeyID(private.Public().(ed25519.PublicKey)), Private: private},
		answer: func(string) error { return nil },
		handle: func(context.Context, string) ([]string, error) { return nil, nil },
		look:   func(context.Context) (bool, error) { return false, nil },
	}
}

// start opens the journal and resumes its commands, as the agent does at
// startup.
func (r *rig) start() {
	r.t.Helper()
	var err error
	if r.journal, err = journal.Open(r.path, time.Now); err != nil {
		r.t.Fatal(err)
	}
	r.ctx, r.stop = context.WithCancel(context.Background())
	r.Dispatcher = dispatch.New(dispatch.Config{
		Node: "node_1", Keys: r, Tier: r, Acker: r, Events: r, Results: r,
		Journal: r.journal, Clock: time.Now, Log: slog.New(slog.DiscardHandler),
		Backoff: func(_ error, failures int) time.Duration { return time.Duration(failures) * time.Second },
	})
	r.handlers()
	if err := r.Resume(r.ctx); err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) handlers() {
	d := r.Dispatcher
	if r.without != "deploy" {
		dispatch.HandleWithSecrets(d, api.Deploy, func(ctx context.Context, p api.DeployPayload, given ...api.SecretSet) (res api.DeployResult, err error) {
			r.note(func() {
				for _, set := range given {
					r.given = append(r.given, set.Version)
				}
			})
			_, err = r.run(ctx, p.App)
			return res, err
		})
	}
	if r.without != "stop" {
		dispatch.Handle(d, api.Stop, func(ctx context.Context, p api.StopPayload) (res api.StopResult, err error) {
			res.DeploymentIDs, err = r.run(ctx, p.App)
			return res, err
		})
	}
	dispatch.Handle(d, api.Restart, func(ctx context.Context, p api.RestartPayload) (res api.RestartResult, err error) {
		_, err = r.run(ctx, p.App)
		return res, err
	}, func(ctx context.Context, _ api.RestartPayload) (api.RestartResult, string, error) {
		done, err := r.look(ctx)
		return api.RestartResult{DeploymentID: "probed"}, fmt.Sprint("restarted: ", done), err
	})
	dispatch.Handle(d, api.Diagnostics, func(context.Context, api.DiagnosticsPayload) (res api.Diagnosis, err error) { return res, nil })
	dispatch.Handle(d, api.Remove, func(ctx context.Context, p api.RemovePayload) (res api.RemoveResult, err error) {
		_, err = r.run(ctx, p.App)
		return res, err
	})
}

func (r *rig) run(ctx context.Context, app string) ([]string, error) {
	r.note(func() { r.ran = append(r.ran, app) })
	return r.handle(ctx, app)
}

// canary is the secret value returned by every ack, each time as a new version.
const canary = "canary-secret"

func (r *rig) Ack(_ context.Context, id string) (given []api.SecretSet, err error) {
	var answer func(string) error
	r.note(func() {
		r.asked = append(r.asked, id)
		answer = r.answer
		given = []api.SecretSet{{Name: "db", Version: int64(len(r.asked)), Values: map[string]string{"PASSWORD": canary}}}
	})
	return given, answer(id)
}

func (r *rig) Tier() (tier *int) {
	r.note(func() { tier = r.tier })
	return tier
}

func (r *rig) lowered(to api.Tier) {
	tier := int(to)
	r.note(func() { r.tier = &tier })
}

// setAckFunc changes how the fake server responds to acks.
func (r *rig) answers(answer func(id string) error) { r.note(func() { r.answer = answer }) }

func (r *rig) SigningKeys() seal.Keys {
	return seal.Keys{r.signer.ID: r.signer.Private.Public().(ed25519.PublicKey)}
}

func (r *rig) Notify() { r.note(func() { r.done++ }) }

func (r *rig) Record(kind, message string) {
	r.note(func() { r.events = append(r.events, kind+": "+message) })
}

func (r *rig) note(do func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	do()
}

// shutdown cancels running handlers and closes the journal. Their commands
// remain in the Started step, as they would after a crash.
func (r *rig) end() {
	r.t.Helper()
	r.stop()
	r.Wait()
	if err := r.journal.Close(); err != nil {
		r.t.Error(err)
	}
}

func (r *rig) restart() {
	r.t.Helper()
	r.end()
	r.start()
}

// receive passes items to the dispatcher and fails the test on error.
func (r *rig) take(items ...json.RawMessage) {
	r.t.Helper()
	if err := r.Receive(r.ctx, items); err != nil {
		r.t.Fatal(err)
	}
}

// sign returns a command item containing document, signed for node.
func (r *rig) sign(node, document string) json.RawMessage {
	r.t.Helper()
	r.seq++
	item, err := json.Marshal(api.CommandItem{Envelope: r.signer.Sign(seal.TagCommand, node, r.seq, []byte(document)), State: api.Delivered})
	if err != nil {
		r.t.Fatal(err)
	}
	return item
}

// command returns an unsigned command with the default TTL.
func (r *rig) command(id, kind, payload string) api.Command {
	return api.Command{
		ID: id, Kind: kind, CreatedAt: time.Now(), ExpiresAt: time.Now().Add(api.DefaultCommandTTL), Payload: json.RawMessage(payload),
	}
}

func (r *rig) item(c api.Command) json.RawMessage {
	r.t.Helper()
	text, err := json.Marshal(c)
	if err != nil {
		r.t.Fatal(err)
	}
	return r.sign("node_1", string(text))
}

// stopItem returns a signed stop command for app in the given lane.
func (r *rig) stopOf(id, lane, app string) json.RawMessage {
	r.t.Helper()
	return r.item(r.command(id, "stop", names(lane, app)))
}

func names(lane, app string) string { return fmt.Sprintf(`{"app_id": %q, "app": %q}`, lane, app) }

func (r *rig) restartOf(id, lane, app string) json.RawMessage {
	r.t.Helper()
	return r.item(r.command(id, "restart", names(lane, app)))
}

func (r *rig) deployOf(id, lane, app string) json.RawMessage {
	r.t.Helper()
	return r.item(r.command(id, "deploy", deployment(lane, app)))
}

func deployment(lane, app string) string {
	return fmt.Sprintf(`{"deployment_id": "dep_1", "revision": 1, "image": "x", "app_id": %q, "app": %q}`, lane, app)
}

func (r *rig) entry(id string) *journal.Entry {
	r.t.Helper()
	e, err := r.journal.Get(id)
	if err != nil {
		r.t.Fatal(err)
	}
	return e
}

// wantResult checks a command's status and reason and returns its result.
func (r *rig) ended(id string, status api.Outcome, reason string) api.Result {
	r.t.Helper()
	e := r.entry(id)
	if e == nil || e.Result == nil {
		r.t.Errorf("%s has no result: %.200s", id, fmt.Sprintf("%+v", e))
		return api.Result{}
	}
	if err := (api.ResultRequest{ID: id, Result: *e.Result}).Validate(); err != nil {
		r.t.Errorf("result of %s is invalid: %v", id, err)
	}
	if e.Result.Status != status || e.Result.Reason != reason {
		r.t.Errorf("%s: result = %s %q (%s), want %s %q", id, e.Result.Status, e.Result.Reason, e.Result.Error, status, reason)
	}
	return *e.Result
}

// wantStep checks a command's journal step.
func (r *rig) at(id string, want journal.Step) {
	r.t.Helper()
	if e := r.entry(id); e == nil || e.Step != want {
		r.t.Errorf("%s: entry = %.200s, want step %s", id, fmt.Sprintf("%+v", e), want)
	}
}

// wantRuns checks that handlers started for exactly these apps, in order.
func (r *rig) saw(want ...string) {
	r.t.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	if !slices.Equal(r.ran, want) {
		r.t.Errorf("handlers ran for %v, want %v", r.ran, want)
	}
}

// wantEvent checks that exactly one event was recorded, with the given kind and
// substrings, and then clears it.
func (r *rig) noticed(kind string, words ...string) {
	r.t.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.events) != 1 || !strings.HasPrefix(r.events[0], kind+": ") {
		r.t.Errorf("events = %q, want one %s", r.events, kind)
	} else {
		for _, word := range words {
			if !strings.Contains(r.events[0], word) {
				r.t.Errorf("event %q does not contain %q", r.events[0], word)
			}
		}
	}
	r.events = nil
}

// slowHandler takes one minute.
func (r *rig) slowly(ctx context.Context, _ string) ([]string, error) {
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
