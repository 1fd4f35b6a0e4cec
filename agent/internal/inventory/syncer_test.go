package inventory

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/beckon-fleet/beckon/api"
)

// runAfterInitialSync runs a test after a snapshot with one pod has been committed.
//
// These tests identify each request by the last element of its URL path.
func runAfterInitialSync(t *testing.T, test func(*testing.T, *fixture)) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t)
		defer f.stop()
		f.setPods(1, "Running")
		f.wantRequests(time.Hour) // there is no scope yet
		f.syncer.SetScope(fullScope)
		f.wantRequests(5*time.Second, "snapshots", "chunks", "commit", "status")
		f.wantCurrent()
		test(t, f)
	})
}

func count(requests []string, name string) int {
	return len(slices.DeleteFunc(slices.Clone(requests), func(r string) bool { return r != name }))
}

func TestOneChangeSendsOneDelta(t *testing.T) {
	runAfterInitialSync(t, func(t *testing.T, f *fixture) {
		f.setPod(podKey("pod-0"), "Error")
		f.wantRequests(5*time.Second, "deltas")
		f.wantCurrent()
		f.setPod(podKey("pod-0"), "Error")
		f.wantRequests(2*statusInterval, "status", "status")
	})
}

func TestDeltasAreRateLimited(t *testing.T) {
	runAfterInitialSync(t, func(t *testing.T, f *fixture) {
		for i := range 1000 {
			f.setPod(podKey("pod-0"), fmt.Sprint(i))
			time.Sleep(10 * time.Millisecond)
		}
		if got := count(f.requestsIn(2*time.Second), "deltas"); got < 10 || got > 13 {
			t.Errorf("%d deltas in 10 seconds, want about one per second", got)
		}
		f.wantCurrent()
	})
}

func TestChangesDuringAnOutageAreCoalesced(t *testing.T) {
	runAfterInitialSync(t, func(t *testing.T, f *fixture) {
		f.setFault(func(*http.Request, string, func() any) any { return errConnectionLost })
		for i := range 100 {
			f.setPods(3, fmt.Sprint(i))
			time.Sleep(10 * time.Second)
		}
		f.requestsIn(0)
		f.setFault(nil)
		// The first delta is the one that failed.
		if got := f.requestsIn(time.Minute); count(got, "deltas") != 2 || count(got, "snapshots") != 0 {
			t.Errorf("requests after the outage = %v, want two deltas and no snapshot", got)
		}
		f.wantCurrent()
	})
}

func TestFailingUploadIsReported(t *testing.T) {
	runAfterInitialSync(t, func(t *testing.T, f *fixture) {
		f.failOn("deltas", api.Errorf(api.Internal, "failure"))
		f.setPods(1, "Error")
		if f.requestsIn(2 * statusInterval); f.status().Error != errDelayed.Error() {
			t.Errorf("status = %+v, want error %q", f.status(), errDelayed)
		}
	})
}

func TestSnapshotWaitsForCollectors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t)
		defer f.stop()
		f.setPods(1001, "Running")
		f.update(func() { f.listed, f.complete, f.collector.State = false, false, api.CollectorFailing })
		f.syncer.SetScope(fullScope)
		f.wantRequests(90*time.Second, "status", "status")

		f.update(func() { f.complete = true }) // as if listing pods failed with HTTP 403
		f.wantRequests(5*time.Second, "snapshots", "commit", "status")

		// Once the pods are listed, they must be sent as a new snapshot. With deltas,
		// the server would show a partial list.
		f.update(func() { f.listed, f.collector.State = true, api.CollectorRunning })
		f.wantRequests(5*time.Second, "snapshots", "chunks", "chunks", "chunks", "commit", "status")
		f.wantCurrent()
	})
}

func TestCollectorRecoveryIsReportedAfterPendingDeltas(t *testing.T) {
	runAfterInitialSync(t, func(t *testing.T, f *fixture) {
		f.update(func() { f.collector.State = api.CollectorFailing })
		f.wantRequests(5*time.Second, "status")
		f.setPods(501, "Error")
		f.update(func() { f.collector.State = api.CollectorRunning })
		f.wantRequests(5*time.Second, "deltas", "deltas", "status")
		f.wantCurrent()
	})
}

func TestStatusRequestDetectsServerRestore(t *testing.T) {
	runAfterInitialSync(t, func(t *testing.T, f *fixture) {
		f.locked(func() { f.model.visible = snapshot{} })
		f.wantRequests(statusInterval, "status", "snapshots", "chunks", "commit", "status")
		f.wantCurrent()
	})
}

func TestSetScopeCancelsTheUpload(t *testing.T) {
	runAfterInitialSync(t, func(t *testing.T, f *fixture) {
		f.setFault(func(r *http.Request, _ string, _ func() any) any {
			<-r.Context().Done()
			return r.Context().Err()
		})
		f.setPods(1, "Error")
		f.wantRequests(time.Second, "deltas")
		f.setFault(nil)
		f.locked(func() { f.model.setScope(scopeWithoutShop) })
		before := time.Now()
		if f.syncer.SetScope(scopeWithoutShop); time.Since(before) > 0 {
			t.Errorf("SetScope() waited %v for the request", time.Since(before))
		}
		f.wantRequests(5*time.Second, "snapshots", "commit", "status")
		f.wantCurrent()
	})
}

func TestRefusedSnapshotsBackOff(t *testing.T) {
	tests := []struct {
		request   string
		code      api.Code
		wantError bool
	}{
		{"snapshots", api.ScopeChanged, false},
		{"commit", api.SnapshotRequired, false},
		{"chunks", api.TooLarge, true},
		{"chunks", api.Invalid, true},
		{"snapshots", api.UpgradeRequired, false},
	}
	for _, tt := range tests {
		runAfterInitialSync(t, func(t *testing.T, f *fixture) {
			f.failOn(tt.request, api.Errorf(tt.code, "refused"))
			f.locked(func() { f.model.frozen = true })
			for i := range 360 {
				f.setPods(1, fmt.Sprint(i))
				time.Sleep(10 * time.Second)
			}
			if got := count(f.requestsIn(0), "snapshots"); got < 1 || got > 25 {
				t.Errorf("%s: %d snapshots in an hour, want 1 to 25", tt.code, got)
			}
			if got := f.status().Error; strings.Contains(got, "refused") != tt.wantError {
				t.Errorf("%s: status error = %q", tt.code, got)
			}
			f.setFault(nil)
			f.requestsIn(time.Hour)
			f.wantCurrent()
		})
	}
}

// The scope can change and change back without the agent receiving the intermediate
// scope.
func TestNewConfigurationEndsTheBackoff(t *testing.T) {
	runAfterInitialSync(t, func(t *testing.T, f *fixture) {
		f.locked(func() { f.model.setScope(scopeWithoutShop) })
		f.requestsIn(time.Hour)
		f.locked(func() { f.model.setScope(fullScope) })
		f.syncer.SetScope(fullScope)
		f.requestsIn(2 * time.Second)
		f.wantCurrent()
	})
}

func TestBatchesShrinkToFitAProxy(t *testing.T) {
	runAfterInitialSync(t, func(t *testing.T, f *fixture) {
		f.setFault(func(r *http.Request, _ string, apply func() any) any {
			if r.ContentLength > 20_000 {
				return http.StatusRequestEntityTooLarge
			}
			return apply()
		})
		f.setPods(100, strings.Repeat("x", 500))
		f.requestsIn(time.Minute)
		f.wantCurrent()
	})
}

func TestOversizedInventoryIsReported(t *testing.T) {
	runAfterInitialSync(t, func(t *testing.T, f *fixture) {
		before, large := maps.Clone(f.pods), strings.Repeat("x", 1<<20)
		f.update(func() {
			for i := range api.MaxInventoryBytes >> 20 {
				f.pods[podKey(fmt.Sprint("large-", i))] = large
			}
		})
		if f.wantRequests(5*time.Second, "status"); !strings.Contains(f.status().Error, "exceeds 256 MiB") {
			t.Errorf("status = %+v, want an error about the size", f.status())
		}
		f.update(func() { f.pods = before })
		f.wantRequests(5*time.Second, "status")
		f.wantCurrent()
	})
}

func TestRevocationStopsTheLoop(t *testing.T) {
	runAfterInitialSync(t, func(t *testing.T, f *fixture) {
		f.failOn("deltas", api.Errorf(api.NodeRevoked, "revoked"))
		f.setPods(1, "Error")
		f.wantRequests(time.Hour, "deltas")
		if err := f.stop(); !errors.Is(err, api.NodeRevoked) {
			t.Errorf("Run() = %v, want %v", err, api.NodeRevoked)
		}
	})
}

// The fixture checks each request. Once the faults stop, the server must converge.
func TestSyncConvergesDespiteFaults(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		rapid.SyncTest(t, func(t *rapid.T) {
			f := start(t)
			defer f.stop()
			f.syncer.SetScope(fullScope)
			key := rapid.Custom(func(t *rapid.T) api.KubeResourceKey {
				key := podKey(rapid.StringMatching("[a-d]").Draw(t, "name"))
				key.Namespace = rapid.SampledFrom([]string{"shop", "blog"}).Draw(t, "namespace")
				return key
			})
			// Small batches make uploads span several requests.
			applyConfig := func(*rapid.T) {
				f.syncer.SetScope(f.model.scope)
				f.syncer.stepMu <- struct{}{}
				f.syncer.session.batchBytes = 150
				<-f.syncer.stepMu
			}
			applyConfig(t)
			var backup snapshot
			t.Repeat(map[string]func(*rapid.T){
				"": func(*rapid.T) { synctest.Wait() },
				"update": func(t *rapid.T) {
					for _, key := range rapid.SliceOfN(key, 1, 6).Draw(t, "keys") {
						f.setPod(key, rapid.StringMatching("[A-C]").Draw(t, "status"))
					}
				},
				"delete": func(t *rapid.T) {
					key := key.Draw(t, "key")
					f.update(func() { delete(f.pods, key) })
				},
				"wait": func(t *rapid.T) {
					time.Sleep(time.Duration(rapid.IntRange(1, 90).Draw(t, "seconds")) * time.Second)
				},
				"faults": func(t *rapid.T) {
					faults := rapid.SampledFrom([]string{"none", "lose request", "lose response", "overload"})
					f.setFault(injectFaults(rapid.SliceOfN(faults, 1, 8).Draw(t, "faults")))
				},
				"change scope": func(t *rapid.T) {
					scope := rapid.SampledFrom([]api.InventoryScope{fullScope, scopeWithoutShop}).Draw(t, "scope")
					f.locked(func() { f.model.setScope(scope) })
				},
				"apply config": applyConfig,
				"back up": func(*rapid.T) {
					f.locked(func() { backup = cloneSnapshot(f.model.visible) })
				},
				"restore": func(*rapid.T) {
					f.locked(func() {
						f.model.visible, f.model.pending, f.model.frozen = cloneSnapshot(backup), snapshot{}, true
					})
				},
			})
			f.setFault(nil)
			applyConfig(t)
			f.requestsIn(maxSnapshotDelay + 2*statusInterval)
			f.wantCurrent()
		})
	})
}

func cloneSnapshot(s snapshot) snapshot {
	s.resources = maps.Clone(s.resources)
	return s
}

// injectFaults applies one fault to each of the next requests.
func injectFaults(faults []string) func(*http.Request, string, func() any) any {
	return func(_ *http.Request, _ string, apply func() any) any {
		if len(faults) == 0 {
			return apply()
		}
		fault := faults[0]
		faults = faults[1:]
		switch fault {
		case "lose request":
			return errConnectionLost
		case "lose response":
			apply()
			return errConnectionLost
		case "overload":
			return http.StatusTooManyRequests
		}
		return apply()
	}
}
