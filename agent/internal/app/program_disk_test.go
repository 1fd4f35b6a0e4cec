package app_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/internal/durable/durabletest"
)

// On a full disk what runs goes on, and what is new is refused in words. What may have
// filled it can be stopped, started again and removed, and all is well once there is
// room again.
func TestProcessRuntimeOnFullDisk(t *testing.T) {
	testenv.SkipUnlessFull(t)
	n := bare(t).alone(t)
	disk := durabletest.SmallDisk(t, 96<<20)
	if err := os.Chmod(disk, 0o711); err != nil { // its user must pass
		t.Fatal(err)
	}
	n.dir = filepath.Join(disk, "apps")
	t.Cleanup(func() { endAll(t, n.dir) })
	n.Service = n.agent()
	first := n.server("one")
	one := n.deploy(first)
	ballast := durabletest.Fill(t, disk)
	n.refuse(n.server("two"), "not enough disk space", "revision 1 is still running")
	n.answers(one.Publish, "one")
	if _, err := n.Stop(n.ctx, api.ServicesPayload{AppID: n.app, App: "web"}); err != nil || n.runs(first) {
		t.Errorf("on a full disk it is not stopped: %v", err)
	}
	if _, err := n.Restart(n.ctx, api.ServicesPayload{AppID: n.app, App: "web"}); err != nil {
		t.Errorf("on a full disk it is not started again: %v", err)
	}
	n.answers(one.Publish, "one")
	if _, err := n.Remove(n.ctx, api.RemovePayload{AppID: n.app, App: "web"}); err != nil || len(n.made()) != 0 {
		t.Errorf("of a full disk it is not removed: %v, %q", err, n.made())
	}
	if err := os.Remove(ballast); err != nil {
		t.Fatal(err)
	}
	three := n.server("three")
	n.answers(n.deploy(three).Publish, "three")
	n.only(three)
}
