package app

import (
	"cmp"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// The agent is killed before and after each runtime call of a command. It must
// converge by itself, and the repeated command must not redo any work.
func TestCrashAtEveryRuntimeCall(t *testing.T) {
	if testing.Short() {
		t.Skip("runs hundreds of crash scenarios")
	}
	for name, tc := range map[string]struct {
		run                 func(*fixture) (any, error)
		err                 string
		containers, changes string
	}{
		"deploy": {
			run:        func(f *fixture) (any, error) { return f.deploy(2, stack("job.V=2", "web.V=2")) },
			containers: "(job.1@2) db.1@1 web.1@2",
			changes:    "start job.1@2, stop web.1@1, start web.1@2",
		},
		"failed deploy": {
			run: func(f *fixture) (any, error) {
				return f.deploy(2, stack("job.LIFE=0s", "web.CLOSED=1", "web.EXIT=7", "web.LIFE=200ms"))
			},
			err:        "exited with code 7; restored revision 1",
			containers: stackContainers,
			changes:    "start job.1@2, stop web.1@1, start web.1@2, start web.1@1",
		},
		"restart": {
			run:        func(f *fixture) (any, error) { return f.Restart(f.command("restart"), servicesPayload()) },
			containers: stackContainers,
			changes:    "stop db.1@1, start db.1@1, stop web.1@1, start web.1@1",
		},
		"stop": {
			run:        func(f *fixture) (any, error) { return f.Stop(f.ctx, servicesPayload()) },
			containers: "(db.1@1) (job.1@1) (web.1@1)",
			changes:    "stop web.1@1, stop db.1@1",
		},
		"remove": {
			run:     func(f *fixture) (any, error) { return f.Remove(f.ctx, api.RemovePayload{App: "shop"}) },
			changes: "stop web.1@1, stop db.1@1",
		},
	} {
		for _, serverDelay := range []time.Duration{0, 30 * time.Second} {
			t.Run(fmt.Sprint(name, " repeated after ", serverDelay), func(t *testing.T) {
				if serverDelay > 0 && name != "deploy" {
					testenv.SkipUnlessFull(t)
				}
				t.Parallel()
				for point, crashed := 1, true; crashed; point++ {
					withFixture(t, func(f *fixture) {
						f.deployStack()
						synctest.Wait()
						f.engine.withLock(func() {
							f.engine.points, f.engine.crashAt, f.engine.crash = 0, point, f.kill
						})
						tc.run(f)
						f.engine.withLock(func() { crashed, f.engine.crashAt = f.ctx.Err() != nil, 0 })
						f.restartAgent()
						time.Sleep(serverDelay)
						if serverDelay > 0 && f.containers() != stackContainers {
							f.wantContainers(tc.containers)
						}
						_, err := tc.run(f)
						f.wantText(err, cmp.Or(tc.err, "<nil>"))
						f.wantContainers(tc.containers)
						f.wantChanges(tc.changes)
						if f.t.Failed() {
							f.t.Fatalf("after a crash at point %d", point)
						}
					})
				}
			})
		}
	}
}
