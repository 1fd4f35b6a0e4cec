package kube

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
	"github.com/beckon-fleet/beckon/internal/kubetest"
)

// newToken creates a join token for a new cluster, not for replacing an existing one,
// and returns it as a Helm value ("join.token=...").
func (f *fixture) newToken(name string) string {
	f.t.Helper()
	req := api.CreateJoinTokenRequest{Name: name, Kubernetes: new(api.KubernetesInstall)}
	return "join.token=" + testfleet.Must(f.server, api.CreateJoinToken, req).Token
}

func (f *fixture) waitForLog(text string) {
	f.t.Helper()
	wait.For(f.t, "the pod's log", func() error {
		f.requireRunning()
		if !strings.Contains(f.release.Pod.Stderr(), text) {
			return fmt.Errorf("it does not contain %q", text)
		}
		return nil
	})
}

func TestActiveClusterIgnoresAnotherToken(t *testing.T) {
	f := newFixture(t, withProxy)
	f.joinAndSync()
	id := f.cluster().ID
	f.release.Set(t, f.newToken("second"))
	f.waitForLog("ignoring the new join token")
	f.replacePod()
	f.expectOnlyCluster(id)

	// The unused token must not undo a revocation.
	testfleet.Must(f.server, api.RevokeNode, api.RevokeNodeRequest{Node: id})
	f.expectQuietCrashLoop("revoked")
}

func TestRejoinAfterRevocationWhileAgentIsDown(t *testing.T) {
	f := newFixture(t)
	f.joinAndSync()
	old := f.cluster().ID
	f.release.Pod.Kill()
	testfleet.Must(f.server, api.RevokeNode, api.RevokeNodeRequest{Node: old})
	// The second pod starts with the stored log level, which must not hide the approval code.
	testfleet.Must(f.server, api.PutSettings, api.PutSettingsRequest{Settings: api.Settings{LogLevel: api.LogError}})
	f.release.Set(t, f.newToken(clusterName))
	f.waitForLog("configuration updated")
	f.release.StartPod(t)
	f.release.Approve(t, f.server)
	f.expectOnlyCluster(f.waitForSync(fullScope).ID)
}

func TestReinstallWithUsedToken(t *testing.T) {
	f := newFixture(t, withProxy)
	f.joinAndSync()
	f.release.Pod.Kill()
	f.kube.Delete(kubetest.Secret(f.release.KubeNamespace, f.release.Name+"-identity"))
	f.kube.Apply(kubetest.Secret(f.release.KubeNamespace, f.release.Name+"-identity"))
	f.release.StartPod(t)
	f.expectQuietCrashLoop("--kubernetes --replaces " + clusterName)
	if message := f.release.TerminationMessage(t); strings.Count(message, "token create") != 1 {
		t.Errorf("termination message = %q, want one instruction", message)
	}
}

// A pod on an unreachable Kubernetes node can still be running after its replacement
// has started.
func TestOldPodExitsWhenReplaced(t *testing.T) {
	f := newFixture(t)
	f.joinAndSync()
	id, old := f.cluster().ID, f.release.Pod
	f.release.Pod = nil // so that it is not stopped
	f.replacePod()
	if code, err := old.Wait(wait.Timeout); code != 1 || err != nil {
		t.Fatalf("exit code of the old pod = %d (error: %v), want 1", code, err)
	}
	f.expectContains("the old pod's log", old.Stderr(), "another pod has taken over")
	f.expectDeltas(fullScope)
	f.expectOnlyCluster(id)
}

func TestServerRestoredFromBeforeTheJoin(t *testing.T) {
	f := newFixture(t, withProxy)
	backup := filepath.Join(t.TempDir(), "server.bak")
	f.beckon("backup", backup, "--data", f.server.DataDir)
	f.joinAndSync()
	f.server.Stop()
	f.beckon("restore", backup, "--replace", "--data", f.server.DataDir)
	f.server.Start("")
	f.expectQuietCrashLoop("does not know this cluster")

	testfleet.Must(f.server, api.ResumeFleet, api.ResumeFleetRequest{})
	f.release.Set(t, f.newToken(clusterName))
	f.release.Approve(t, f.server)
	f.waitForSync(fullScope)
}
