package controller_test

import (
	"errors"
	"sync"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// In these tests, letters are node names. A command is written as NODE:REVISION
// for a deploy ("a:2") and as NODE:KIND otherwise ("a:remove").

// execHook returns a transaction hook that runs a statement.
func execHook(statement string, args ...any) func(*store.Tx) error {
	return func(tx *store.Tx) error {
		_, err := tx.Exec(statement, args...)
		return err
	}
}

func TestDeployDoesNotReadAllNodesInWriteTransaction(t *testing.T) {
	forEachBackend(t, "a b", func(f *fixture) {
		f.deployAndSucceed(siteA)
		// The hooks corrupt the labels of node b for the duration of the write
		// transaction, so reading that node in the transaction would fail.
		const setLabels = `UPDATE nodes SET labels = $1 WHERE name = 'b'`
		ctx := store.WithBeginHook(f.ctx, execHook(setLabels, "invalid"))
		ctx = store.WithPreCommitHook(ctx, execHook(setLabels, store.JSON(siteA.Labels)))
		f.must(f.Apps.Deploy(ctx, api.DeployAppRequest{App: "web", AppDefinition: f.definition(siteA, oneByOne)}))
		f.completeCommands("a:2")
		f.completeCommands("b:2")
	})
}

func TestDeploySeesChangesMadeAfterItsPlan(t *testing.T) {
	forEachBackend(t, "a b", func(f *fixture) {
		f.deployAndSucceed(siteA)
		ctx := store.WithBeginHook(f.ctx, execHook(`UPDATE apps SET placement = '{"node":"b"}'`))
		f.must(f.Apps.Deploy(ctx, api.DeployAppRequest{App: "web"}))
		f.completeCommands("b:2")

		ctx = store.WithBeginHook(f.ctx, execHook(`UPDATE nodes SET tier = 1`))
		_, err := f.Apps.Deploy(ctx, api.DeployAppRequest{App: "web"})
		servertest.WantCode(f.t, "Deploy()", err, api.TierTooLow)
	})
}

func TestConcurrentDeploysDoNotShareAHostPort(t *testing.T) {
	forEachBackend(t, "a b", func(f *fixture) {
		f.service.Ports = []api.Port{{Target: 80, Published: 8080}}
		var wg sync.WaitGroup
		errs := make([]error, 3)
		for i, name := range []string{"web", "blog", "shop"} {
			req := api.DeployAppRequest{App: name, AppDefinition: f.definition(oneNodeAtSiteA, atOnce)}
			wg.Go(func() { _, errs[i] = f.Apps.Deploy(f.ctx, req) })
		}
		wg.Wait()
		f.wantCommands("a:1 b:1")
		f.wantContains("errors", errors.Join(errs...), "another app publishes port 8080/tcp")
	})
}

func TestSchedulerAvoidsIngressAndMeshPorts(t *testing.T) {
	forEachBackend(t, "a", func(f *fixture) {
		f.agents["a"].PutIngress(f.t, api.IngressSettings{Enabled: true, HTTPSAddress: "10.0.0.5:8443"})
		f.agents["a"].PutMesh(f.t, api.MeshSettings{Enabled: true, Gateway: true})
		for port, conflicts := range map[api.Port]bool{
			{Published: 80}:                                         true,
			{Published: 443}:                                        false,
			{Published: 8443}:                                       true,
			{Published: 8443, HostIP: "10.0.0.6"}:                   false,
			{Published: api.MeshProxyPort}:                          true,
			{Published: api.DefaultMeshListenPort}:                  false,
			{Published: api.DefaultMeshListenPort, Protocol: "udp"}: true,
		} {
			port.Target = 80
			f.service.Ports = []api.Port{port}
			def := f.definition(oneNodeAtSiteA, atOnce)
			_, err := f.Apps.Plan(f.ctx, api.PlanAppRequest{App: "web", AppDefinition: def})
			if conflicts {
				f.wantContains("error", err, "ingress or the mesh uses port")
			} else {
				f.check(err)
			}
		}
	})
}
