package kubewatch

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	utilruntime "k8s.io/apimachinery/pkg/util/runtime"
	"k8s.io/klog/v2"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/kubetest"
)

// retryTime is longer than the reflector's longest backoff.
const retryTime = 65 * time.Second

func TestMain(m *testing.M) {
	// One of client-go's default error handlers rate-limits errors by sleeping. It
	// remembers the real time of the last error, which breaks under a fake clock.
	utilruntime.ErrorHandlers = nil
	RouteClientLogs(slog.New(slog.DiscardHandler))
	os.Exit(m.Run())
}

// fixture is a Watcher with a test API server, in a synctest bubble.
type fixture struct {
	*Watcher
	t       *testing.T
	server  *kubetest.Server
	account *kubetest.ServiceAccount
	logs    bytes.Buffer
	// If set, fault intercepts each request. Returning nil, nil lets the request through.
	fault atomic.Pointer[roundTripFunc]
}

type roundTripFunc func(*http.Request) (*http.Response, error)

func (f roundTripFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func run(t *testing.T, test func(*testing.T, *fixture)) {
	synctest.Test(t, func(t *testing.T) {
		f := &fixture{t: t, server: kubetest.NewInMemory(t)}
		f.account = f.server.ServiceAccount("beckon", "agent")
		f.account.Grant(kubetest.ReadRules(api.KubeTierWorkloads)...)
		config := f.account.Config()
		config.Wrap(func(next http.RoundTripper) http.RoundTripper {
			return roundTripFunc(func(r *http.Request) (*http.Response, error) {
				if fault := f.fault.Load(); fault != nil {
					if res, err := (*fault)(r); res != nil || err != nil {
						return res, err
					}
				}
				return next.RoundTrip(r)
			})
		})
		var err error
		if f.Watcher, err = New(Config{REST: config, Log: slog.New(slog.NewTextHandler(&f.logs, nil))}); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		defer wg.Wait()
		defer cancel()
		wg.Go(func() { f.Run(ctx) })
		test(t, f)
	})
}

func (f *fixture) setScope(scope api.InventoryScope) {
	f.SetScope(scope)
	synctest.Wait()
}

// scopeWithOnly returns an inventory scope in which all other collectors are paused.
func scopeWithOnly(collector api.Collector, excluded ...string) api.InventoryScope {
	others := slices.DeleteFunc(api.Collectors(), func(c api.Collector) bool { return c == collector })
	return api.InventoryScope{Tier: api.KubeTierWorkloads, PausedCollectors: others, ExcludedNamespaces: excluded}
}

func keyOfObject(o object) api.KubeResourceKey {
	return api.KubeResourceKey{Kind: api.KubeKind(o.Kind()), Namespace: o.Namespace(), Name: o.Name()}
}

func (f *fixture) wantNames(want ...string) {
	f.t.Helper()
	synctest.Wait()
	var got []string
	for key := range f.View().Resources {
		got = append(got, key.Name)
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		f.t.Errorf("resources = %v, want %v", got, want)
	}
}

// wantStateFor checks every 100 ms for d that the only collector is in the given state.
func (f *fixture) wantStateFor(state api.CollectorState, errorText string, d time.Duration) {
	f.t.Helper()
	for end := time.Now().Add(d); ; time.Sleep(100 * time.Millisecond) {
		synctest.Wait()
		if got := f.View().Collectors[0]; got.State != state || !strings.Contains(got.Error, errorText) {
			f.t.Fatalf("collector = %+v, want state %s and error %q", got, state, errorText)
		}
		if !time.Now().Before(end) {
			return
		}
	}
}

// notified reports whether the watcher has signaled a change since the last call.
func (f *fixture) notified() bool {
	synctest.Wait()
	select {
	case <-f.Changed():
		return true
	default:
		return false
	}
}

func (f *fixture) lists(resource string) []kubetest.Request {
	return slices.DeleteFunc(f.server.Requests(), func(r kubetest.Request) bool {
		return r.Verb != "list" || r.Resource != resource
	})
}

func TestViewFollowsScope(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		objects := slices.Concat(kubetest.OneOfEach("shop"), kubetest.OneOfEach("default"),
			[]object{kubetest.Namespace("kube-system")})
		f.server.Apply(objects...)
		if synctest.Wait(); len(f.server.Requests()) > 0 {
			t.Errorf("requests without a scope: %v", f.server.Requests())
		}
		// These names fill the field selector, so shop does not fit in it when appended.
		// The API server then returns the objects in shop, and the watcher must drop them.
		var many []string
		for i := range maxSelectorTerms {
			many = append(many, fmt.Sprint("a", i))
		}
		for _, scope := range []api.InventoryScope{
			{Tier: 1},
			{Tier: 2},
			{Tier: 2, ExcludedNamespaces: []string{"shop"}},
			{Tier: 2, ExcludedNamespaces: append(many, "shop")},
			{Tier: 2, PausedCollectors: []api.Collector{api.CollectorWorkloads}},
			{Tier: 0},
		} {
			f.SetScope(scope)
			for key := range f.View().Resources {
				if !scope.Includes(key) {
					t.Errorf("scope %+v: the view still has %v", scope, key)
				}
			}
			synctest.Wait()
			f.server.Apply(kubetest.Pod("shop", "web")) // also test the watch
			synctest.Wait()
			view := f.View()
			for _, o := range objects {
				key := keyOfObject(o)
				data, ok := view.Resources[key]
				if ok != scope.Includes(key) || strings.Contains(data, kubetest.FakeCredential) {
					t.Errorf("scope %+v: %v = %q", scope, key, data)
				}
			}
			notRunning := func(c api.CollectorStatus) bool { return c.State != api.CollectorRunning }
			if !view.Complete || slices.ContainsFunc(view.Collectors, notRunning) {
				t.Errorf("scope %+v: complete = %v, collectors = %v", scope, view.Complete, view.Collectors)
			}
		}
		if got := len(f.lists("nodes")); got != 1 {
			t.Errorf("nodes were listed %d times, want 1", got)
		}
		if got := f.lists("pods")[1].Query.Get("fieldSelector"); got != "metadata.namespace!=shop" {
			t.Errorf("field selector = %q, want one that excludes shop", got)
		}
		before := len(f.server.Requests())
		if time.Sleep(2 * watchDuration); len(f.server.Requests()) != before {
			t.Errorf("requests at tier 0: %v", f.server.Requests()[before:])
		}
	})
}

// The watcher keeps only an allow-list of each object's fields, and signals no change
// when other fields change.
func TestOnlyChangesToCollectedFieldsAreSignaled(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		pod := kubetest.Pod("shop", "a")
		f.server.Apply(pod)
		f.setScope(scopeWithOnly(api.CollectorPods))
		f.notified() // discard the signal from the initial list
		f.server.Apply(pod.Set("metadata.annotations.note", "x"), kubetest.Pod("shop", "invalid name"))
		f.server.SendBookmarks()
		if time.Sleep(2 * watchDuration); f.notified() {
			t.Error("a change outside the allow-list was signaled")
		}
		f.server.Apply(pod.Set("status.podIP", "10.0.0.9"))
		if !f.notified() || !strings.Contains(f.View().Resources[keyOfObject(pod)], "10.0.0.9") {
			t.Errorf("an update was not signaled, or is missing from %v", f.View().Resources)
		}
		if f.server.Delete(pod); !f.notified() {
			t.Error("a deletion was not signaled")
		}
		f.wantNames()
	})
}

// Lists are paged at the start, after a continue token expires and after a watch
// expires, and a partial list is never visible.
func TestEveryListIsPaged(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		const count = pageSize + 1
		for i := range count {
			f.server.Apply(object{"apiVersion": "v1", "kind": "Pod"}.
				Set("metadata", object{"namespace": "shop", "name": fmt.Sprint("pod-", i)}))
		}
		var expire sync.Once
		f.server.Intercept(func(r kubetest.Request) int {
			if r.Query.Has("continue") {
				expire.Do(f.server.Compact)
				if view := f.View(); len(view.Resources) != count && (len(view.Resources) > 0 || view.Complete) {
					t.Errorf("a partial list of %d pods is visible", len(view.Resources))
				}
			}
			return 0
		})
		f.setScope(scopeWithOnly(api.CollectorPods))
		time.Sleep(retryTime)
		f.server.Compact()
		time.Sleep(retryTime)
		if got := len(f.View().Resources); got != count || len(f.lists("pods")) != 6 {
			t.Errorf("got %d pods from %d pages, want %d from 6", got, len(f.lists("pods")), count)
		}
		for _, r := range f.server.Requests() {
			unpaged := r.Query.Get("limit") != fmt.Sprint(pageSize) || r.Query.Has("resourceVersion")
			if r.Verb == "list" && unpaged || r.Query.Has("sendInitialEvents") {
				t.Errorf("%s with query %v is not paged", r.Verb, r.Query)
			}
		}
	})
}

func TestWatchExpiryIsNotAFailure(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.server.Apply(kubetest.Pod("shop", "a"), kubetest.Pod("shop", "b"))
		f.setScope(scopeWithOnly(api.CollectorPods))
		time.Sleep(10 * time.Second)
		var change sync.Once
		f.server.Intercept(func(kubetest.Request) int {
			change.Do(func() { // while no watch is open
				f.server.Delete(kubetest.Pod("shop", "a"))
				f.server.Apply(kubetest.Pod("shop", "c"))
				f.server.Compact()
			})
			return 0
		})
		f.server.CloseWatches()
		f.wantStateFor(api.CollectorRunning, "", 2*watchDuration)
		f.wantNames("b", "c")
		if f.logs.Len() > 0 {
			t.Errorf("unexpected log: %s", &f.logs)
		}
	})
}

func isWatch(r *http.Request) bool { return r.URL.Query().Has("watch") }

func response(body io.ReadCloser) *http.Response {
	header := http.Header{"Content-Type": {"application/json"}}
	return &http.Response{StatusCode: http.StatusOK, Header: header, Body: body}
}

// stubWatches replaces the responses to watches until the returned function is called.
func (f *fixture) stubWatches(respond roundTripFunc) (repair func()) {
	f.fault.Store(new(roundTripFunc(func(r *http.Request) (*http.Response, error) {
		if isWatch(r) {
			return respond(r)
		}
		return nil, nil
	})))
	return func() { f.fault.Store(nil) }
}

func (f *fixture) rejectWatches(status int) (repair func()) {
	f.server.Intercept(func(r kubetest.Request) int {
		if r.Verb == "watch" {
			return status
		}
		return 0
	})
	return func() { f.server.Intercept(nil) }
}

func (f *fixture) stubWatchBody(body string) (repair func()) {
	return f.stubWatches(func(*http.Request) (*http.Response, error) {
		return response(io.NopCloser(strings.NewReader(body))), nil
	})
}

func TestCollectorFailsAndRecovers(t *testing.T) {
	tests := map[string]struct {
		inject func(*fixture) (repair func())
		want   string
	}{
		"expired token": {func(f *fixture) func() {
			f.account.ExpireToken()
			return f.account.RotateToken
		}, "HTTP 401"},
		"unreachable": {func(f *fixture) func() {
			f.server.SetUnavailable(true)
			return func() { f.server.SetUnavailable(false) }
		}, "connection refused"},
		"only watches forbidden": {func(f *fixture) func() { return f.rejectWatches(403) }, "watch pods: HTTP 403"},
		"watches throttled":      {func(f *fixture) func() { return f.rejectWatches(429) }, "HTTP 429"},
		"error event": {func(f *fixture) func() {
			return f.stubWatchBody(`{"type": "ERROR", "object": {"kind": "Status", "apiVersion": "v1",
				"status": "Failure", "code": 500, "message": "` + kubetest.FakeCredential + `"}}`)
		}, "HTTP 500"},
		"undecodable event": {func(f *fixture) func() {
			return f.stubWatchBody(`{"type": "ADDED", "object": {"password": "` + kubetest.FakeCredential + `"}}`)
		}, "invalid or incomplete"},
		"connection closed before the response": {func(f *fixture) func() {
			return f.stubWatches(func(*http.Request) (*http.Response, error) { return nil, io.EOF })
		}, "did not respond"},
		"no response": {func(f *fixture) func() {
			return f.stubWatches(func(r *http.Request) (*http.Response, error) {
				<-r.Context().Done()
				return nil, r.Context().Err()
			})
		}, "did not respond"},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, f *fixture) {
				f.server.Apply(kubetest.Pod("shop", "a"))
				f.setScope(scopeWithOnly(api.CollectorPods))
				f.wantStateFor(api.CollectorRunning, "", 2*time.Second)

				repair := tt.inject(f)
				f.server.CloseWatches()
				time.Sleep(watchTimeout)
				f.wantStateFor(api.CollectorFailing, tt.want, retryTime)
				f.wantNames("a")
				if view := f.View(); !view.Complete ||
					strings.Contains(view.Collectors[0].Error, kubetest.FakeCredential) {
					t.Errorf("complete = %v, collector = %+v", view.Complete, view.Collectors[0])
				}

				f.server.Apply(kubetest.Pod("shop", "b"))
				repair()
				time.Sleep(2 * retryTime) // client-go also caches the token for a minute
				f.wantStateFor(api.CollectorRunning, "", 0)
				f.wantNames("a", "b")
				if logs := f.logs.String(); strings.Count(logs, "\n") != 2 ||
					strings.Contains(logs, kubetest.FakeCredential) {
					t.Errorf("log = %s, want one failure and one recovery without object data", logs)
				}
			})
		})
	}
}

func TestHalfOpenWatchIsDetected(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		repair := f.stubWatches(func(r *http.Request) (*http.Response, error) {
			body, w := io.Pipe()
			context.AfterFunc(r.Context(), func() { w.CloseWithError(r.Context().Err()) })
			return response(body), nil
		})
		f.setScope(scopeWithOnly(api.CollectorPods))
		f.server.Apply(kubetest.Pod("shop", "a"))
		repair()
		time.Sleep(watchDuration + watchTimeout)
		f.wantStateFor(api.CollectorFailing, "did not respond", 0)
		time.Sleep(retryTime)
		f.wantStateFor(api.CollectorRunning, "", 0)
		f.wantNames("a")
	})
}

func TestViewIsCompleteOnlyIfKindsAreListedOrRefused(t *testing.T) {
	for status, want := range map[int]bool{401: false, 403: true, 404: true, 500: false} {
		run(t, func(t *testing.T, f *fixture) {
			f.server.Apply(kubetest.Deployment("shop", "a"), kubetest.Job("shop", "b"))
			f.server.Intercept(func(r kubetest.Request) int {
				if r.Resource == "jobs" {
					return status
				}
				return 0
			})
			f.setScope(scopeWithOnly(api.CollectorWorkloads))
			f.wantStateFor(api.CollectorFailing, fmt.Sprint("cannot list jobs: HTTP ", status), 0)
			if view := f.View(); view.Complete != want || slices.Contains(view.Listed, api.KubeKindJob) {
				t.Errorf("HTTP %d: complete = %v, want %v; listed = %v", status, view.Complete, want, view.Listed)
			}
			f.server.Intercept(nil)
			time.Sleep(retryTime)
			f.wantStateFor(api.CollectorRunning, "", 0)
			if view := f.View(); !view.Complete || len(view.Listed) != 5 || len(view.Resources) != 2 {
				t.Errorf("after recovery: listed %v and %v", view.Listed, slices.Collect(maps.Keys(view.Resources)))
			}
		})
	}
}

func TestRouteClientLogs(t *testing.T) {
	defer RouteClientLogs(slog.New(slog.DiscardHandler))
	var logs bytes.Buffer
	RouteClientLogs(slog.New(slog.NewTextHandler(&logs, &slog.HandlerOptions{Level: slog.LevelDebug})))
	klog.Background().Error(io.EOF, "watch failed")
	klog.Background().V(8).Info("response body")
	if got := logs.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, "level=DEBUG") {
		t.Errorf("log = %s, want only the error, at debug level", got)
	}
}
