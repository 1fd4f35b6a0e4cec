package inventory

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"sync"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/kubewatch"
	"github.com/beckon-fleet/beckon/agent/internal/loop"
	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/agent/internal/serverclient"
	"github.com/beckon-fleet/beckon/api"
)

var (
	fullScope        = api.InventoryScope{Tier: api.KubeTierWorkloads}
	scopeWithoutShop = api.InventoryScope{Tier: api.KubeTierWorkloads, ExcludedNamespaces: []string{"shop"}}

	errConnectionLost = errors.New("connection lost")
)

func podKey(name string) api.KubeResourceKey {
	return api.KubeResourceKey{Kind: api.KubeKindPod, Namespace: "shop", Name: name}
}

func encode(v any) string {
	data, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return string(data)
}

// testingT is the part of testing.T that rapid.T shares.
type testingT interface {
	Helper()
	Errorf(format string, args ...any)
}

// A fixture runs a Syncer in a synctest bubble. It acts as both the watcher and the
// server, and reports violations of the protocol.
type fixture struct {
	t       testingT
	syncer  *Syncer
	changed loop.Signal
	stop    func() error // returns the result of Run

	mu sync.Mutex
	// The watcher.
	agentScope api.InventoryScope
	pods       kubewatch.Resources
	collector  api.CollectorStatus
	listed     bool
	complete   bool
	views      []kubewatch.Resources // every view returned to the syncer
	// The server.
	model    model
	requests []string // last element of each request's URL path
	// fault, if set, intercepts each request. name is the last element of the URL path.
	// It may call apply to deliver the request to the fake server, and returns a value
	// that respond accepts.
	fault func(r *http.Request, name string, apply func() any) any
}

func start(t testingT) *fixture {
	f := &fixture{
		t: t, changed: loop.NewSignal(), pods: kubewatch.Resources{}, listed: true, complete: true,
		collector: api.CollectorStatus{Name: api.CollectorPods, State: api.CollectorRunning},
		model:     model{t: t, scope: fullScope},
	}
	log := slog.New(slog.DiscardHandler)
	client := serverclient.New(serverclient.Config{
		Server: "https://server", Clock: time.Now,
		WrapTransport: func(http.RoundTripper) http.RoundTripper { return f },
	}, nil)
	f.syncer = NewSyncer(Config{
		Watcher: f, Client: client, Runner: loop.NewRunner(retry.NewJitter(1), f, log), Log: log,
	})
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- f.syncer.Run(ctx) }()
	f.stop = sync.OnceValue(func() error {
		defer client.Close()
		cancel()
		return <-done
	})
	return f
}

func (f *fixture) RecordFailure(error) {}

func (f *fixture) Changed() loop.Signal { return f.changed }

func (f *fixture) SetScope(scope api.InventoryScope) { f.update(func() { f.agentScope = scope }) }

func (f *fixture) View() kubewatch.View {
	f.mu.Lock()
	defer f.mu.Unlock()
	view := kubewatch.View{Complete: f.complete, Collectors: []api.CollectorStatus{f.collector}}
	if f.listed {
		view.Listed, view.Resources = []api.KubeKind{api.KubeKindPod}, f.podsInScope()
	}
	f.views = append(f.views, view.Resources)
	return view
}

func (f *fixture) podsInScope() kubewatch.Resources {
	pods := maps.Clone(f.pods)
	maps.DeleteFunc(pods, func(key api.KubeResourceKey, _ string) bool { return !f.agentScope.Includes(key) })
	return pods
}

// locked gives a test access to the fixture's state.
func (f *fixture) locked(do func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	do()
}

// update changes the watcher's state.
func (f *fixture) update(change func()) {
	f.locked(change)
	f.changed.Notify()
}

func (f *fixture) setPod(key api.KubeResourceKey, status string) {
	f.update(func() { f.pods[key] = encode(api.KubeResource{KubeResourceKey: key, Status: status}) })
}

func (f *fixture) setPods(n int, status string) {
	f.update(func() {
		for i := range n {
			key := podKey(fmt.Sprint("pod-", i))
			f.pods[key] = encode(api.KubeResource{KubeResourceKey: key, Status: status})
		}
	})
}

func (f *fixture) setFault(fault func(r *http.Request, name string, apply func() any) any) {
	f.locked(func() { f.fault = fault })
}

// failOn makes all requests with the given name fail with err.
func (f *fixture) failOn(failing string, err any) {
	f.setFault(func(_ *http.Request, name string, apply func() any) any {
		if name == failing {
			return err
		}
		return apply()
	})
}

// requestsIn waits for d and returns the names of the requests that were sent since
// the previous call.
func (f *fixture) requestsIn(d time.Duration) (requests []string) {
	time.Sleep(d)
	synctest.Wait()
	f.locked(func() { requests, f.requests = f.requests, nil })
	return requests
}

func (f *fixture) wantRequests(d time.Duration, want ...string) {
	f.t.Helper()
	if got := f.requestsIn(d); !slices.Equal(got, want) {
		f.t.Errorf("requests = %v, want %v", got, want)
	}
}

// wantCurrent checks that the server has all pods and considers them current.
func (f *fixture) wantCurrent() {
	f.t.Helper()
	f.locked(func() {
		if m := &f.model; !m.current() || !maps.Equal(m.visible.resources, f.podsInScope()) {
			f.t.Errorf("the server has %d of %d pods; frozen = %v, status = %+v",
				len(m.visible.resources), len(f.podsInScope()), m.frozen, m.status)
		}
	})
}

func (f *fixture) status() (status api.InventoryStatus) {
	f.locked(func() { status = f.model.status })
	return status
}

func (f *fixture) RoundTrip(r *http.Request) (*http.Response, error) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	name := path.Base(r.URL.Path)
	apply := func() (result any) {
		f.locked(func() { result = f.serve(name, path.Base(path.Dir(r.URL.Path)), body) })
		return result
	}
	f.mu.Lock()
	f.requests = append(f.requests, name)
	fault := f.fault
	f.mu.Unlock()
	if fault == nil {
		return respond(apply())
	}
	return respond(fault(r, name, apply))
}

// respond builds the result of RoundTrip from an API error, a transport error, a
// proxy's status code or a response body.
func respond(result any) (*http.Response, error) {
	w := httptest.NewRecorder()
	switch result := result.(type) {
	case *api.Error:
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(result.Status)
		w.WriteString(encode(result))
	case error:
		return nil, result
	case int:
		w.WriteHeader(result)
	default:
		w.Header().Set("Content-Type", "application/json")
		w.WriteString(encode(result))
	}
	return w.Result(), nil
}

func (f *fixture) serve(name, id string, body []byte) any {
	var req struct {
		api.InventoryStatus
		Scope     api.InventoryScope
		Resources json.RawMessage // a list or a count
		Updated   []api.KubeResource
		Deleted   []api.KubeResourceKey
	}
	err := json.Unmarshal(body, &req)
	if name == "chunks" {
		err = errors.Join(err, json.Unmarshal(req.Resources, &req.Updated))
	}
	if err != nil || len(body) > api.MaxBody || len(req.Updated)+len(req.Deleted) > api.MaxInventoryBatch {
		f.t.Errorf("invalid %s request of %d bytes: %v", name, len(body), err)
	}
	for _, r := range req.Updated {
		if !f.agentScope.Includes(r.KubeResourceKey) {
			f.t.Errorf("%s request contains %v, which is outside the scope", name, r.KubeResourceKey)
		}
	}
	m, b := &f.model, batch{req.Seq, req.Updated, req.Deleted}
	var result any
	switch name {
	case "snapshots":
		return m.begin(req.Scope)
	case "chunks":
		return m.apply(&m.pending, id, b)
	case "deltas":
		if m.frozen {
			return snapshotRequired()
		}
		return m.apply(&m.visible, id, b)
	case "commit":
		result = m.commit(id, string(req.Resources), req.Collectors)
	default:
		result = m.putStatus(req.InventoryStatus)
	}
	matches := func(view kubewatch.Resources) bool { return maps.Equal(view, m.visible.resources) }
	if m.current() && name == "status" && !matches(f.views[len(f.views)-1]) {
		f.t.Errorf("status %s claims that an outdated inventory is current", body)
	}
	if !m.frozen && m.visible.id == id && !slices.ContainsFunc(f.views, matches) {
		f.t.Errorf("snapshot %s differs from every view", id)
	}
	return result
}

// model is a fake implementation of the server's side of the inventory protocol. See
// PROTOCOL.md, "Inventory".
type model struct {
	t         testingT
	scope     api.InventoryScope
	snapshots int
	pending   snapshot // being uploaded
	visible   snapshot // last committed
	frozen    bool     // deltas are rejected until a new snapshot is committed
	status    api.InventoryStatus
}

type snapshot struct {
	id        string
	resources kubewatch.Resources
	last      batch
}

type batch struct {
	Seq     int64
	Updated []api.KubeResource
	Deleted []api.KubeResourceKey
}

func snapshotRequired() *api.Error { return api.Errorf(api.SnapshotRequired, "begin a new snapshot") }

func (m *model) current() bool {
	return m.visible.id != "" && !m.frozen && m.status.Error == "" &&
		m.status.Collectors[0].State == api.CollectorRunning
}

func (m *model) setScope(scope api.InventoryScope) {
	if !scope.Equal(m.scope) {
		m.scope, m.pending, m.frozen = scope, snapshot{}, true
	}
}

func (m *model) begin(scope api.InventoryScope) any {
	if !scope.Equal(m.scope) {
		return api.Errorf(api.ScopeChanged, "the scope has changed")
	}
	m.snapshots++
	m.pending, m.frozen = snapshot{id: fmt.Sprint("s", m.snapshots), resources: kubewatch.Resources{}}, true
	return api.BeginSnapshotResponse{ID: m.pending.id}
}

func (m *model) apply(s *snapshot, id string, b batch) any {
	switch {
	case s.id == id && b.Seq == s.last.Seq:
		if encode(b) != encode(s.last) {
			m.t.Errorf("request %d of snapshot %s was repeated with different content", b.Seq, id)
		}
	case s.id == id && b.Seq == s.last.Seq+1:
		s.last = b
		for _, r := range b.Updated {
			s.resources[r.KubeResourceKey] = encode(r)
		}
		for _, key := range b.Deleted {
			delete(s.resources, key)
		}
	default:
		return snapshotRequired()
	}
	return api.InventoryAck{}
}

func (m *model) commit(id, count string, collectors []api.CollectorStatus) any {
	switch {
	case m.visible.id == id:
	case m.pending.id == id && count == fmt.Sprint(len(m.pending.resources)):
		m.visible, m.pending, m.frozen = snapshot{id: id, resources: m.pending.resources}, snapshot{}, false
		m.status = api.InventoryStatus{Collectors: collectors}
	default:
		return snapshotRequired()
	}
	return api.InventoryAck{}
}

func (m *model) putStatus(status api.InventoryStatus) any {
	m.status = status
	m.frozen = m.frozen || status.SnapshotID == "" || status.SnapshotID != m.visible.id ||
		status.Seq != m.visible.last.Seq
	return api.InventoryStatusResponse{SnapshotRequired: m.frozen}
}
