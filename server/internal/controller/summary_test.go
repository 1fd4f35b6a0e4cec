package controller_test

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/deployment"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
)

func TestSummariesMatchRecomputation(t *testing.T) {
	t.Parallel()
	compareSummaries(t, servertest.SQLite(t), 1, 50)
}

func TestSummariesMatchRecomputationInLongRuns(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	for seed := range uint64(6) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			storetest.EachMigratedURL(t, func(t *testing.T, url string) { compareSummaries(t, url, seed, 400) })
		})
	}
}

// compareSummaries makes random changes through the server's services. After most of
// the changes, it reads the node counts and app summaries twice and compares them. A
// read transaction gets incrementally updated values, whereas a write transaction
// computes them from scratch.
//
// Node names end in a dot so that none is a substring of another, which would confuse
// [fixture.setOffline].
func compareSummaries(t *testing.T, url string, seed uint64, steps int) {
	f := newFixture(t, servertest.New(t, url), "n1. n2. n3.")
	storetest.RunBus(t, f.Store)
	random := rand.New(rand.NewPCG(seed, 0))
	for step := range steps {
		change := f.changeRandomly(random, fmt.Sprintf("n%d.", step+4))
		if random.IntN(4) == 0 {
			continue
		}
		var got, want fleetSummaries
		f.check(f.Store.View(f.ctx, func(tx *store.Tx) error { return got.read(f, tx) }))
		f.check(f.Store.Update(f.ctx, func(tx *store.Tx) error { return want.read(f, tx) }))
		// Every name contains "n", so both searches match all nodes. Only the filtered
		// list comes from the in-memory node index.
		got.list, want.list = f.listNodes("n"), f.listNodes("")
		if !reflect.DeepEqual(got, want) {
			t.Fatalf("step %d (%s):\n got %+v\nwant %+v", step, change, got, want)
		}
	}
}

type fleetSummaries struct {
	nodes       node.Counts
	apps        map[string]deployment.Summary
	deployments map[api.DeploymentState]int
	list        []string
}

func (s *fleetSummaries) read(f *fixture, tx *store.Tx) error {
	var errs [3]error
	s.nodes, errs[0] = f.Nodes.Count(tx)
	s.apps, errs[1] = deployment.Summaries(tx, nil)
	s.deployments, errs[2] = deployment.CountActive(tx)
	return errors.Join(errs[:]...)
}

// listNodes returns the IDs of the nodes that match a search.
func (f *fixture) listNodes(search string) (ids []string) {
	page, err := f.Nodes.List(f.ctx, api.ListNodesRequest{Search: search, PageRequest: api.PageRequest{Limit: api.MaxPage}})
	f.check(err)
	for _, n := range page.Items {
		ids = append(ids, n.ID)
	}
	slices.Sort(ids) // the database's collation may order names differently from Go
	return ids
}

// changeRandomly makes one change and describes it. newName is an unused node name.
// Many random requests are invalid, so it fails the test only on internal errors.
func (f *fixture) changeRandomly(random *rand.Rand, newName string) string {
	pick := func(choices ...string) string { return choices[random.IntN(len(choices))] }
	try := func(_ any, err error) {
		if err != nil && api.AsError(err).Code == api.Internal {
			f.t.Fatal(err)
		}
	}
	name, app := pick(slices.Sorted(maps.Keys(f.agents))...), pick("web", "db")
	site := api.Labels{"site": pick("a", "a", "b")}
	change := pick("join", "approve", "token", "revoke", "delete", "label", "drain", "offline", "transport",
		"shed", "wait", "deploy", "deploy", "save", "stop", "remove", "reconcile", "ack", "report",
		"succeed", "succeed", "succeed", "succeed", "fail", "fail")
	switch change {
	case "join":
		f.join(newName)
	case "approve":
		a := f.JoinUnapproved(f.t, api.CreateJoinTokenRequest{Name: newName}, api.JoinRequest{})
		if random.IntN(2) == 0 {
			f.listNodes("n")
			f.must(a.Approve(f.t))
		}
	case "token":
		try(f.Enroll.RevokeToken(f.ctx, api.RevokeJoinTokenRequest{
			ID: f.Token(f.t, api.CreateJoinTokenRequest{Name: newName}).ID,
		}))
	case "revoke", "delete":
		if len(f.agents) < 3 {
			break
		}
		if delete(f.agents, name); change == "revoke" {
			f.must(f.Enroll.Revoke(f.ctx, api.RevokeNodeRequest{Node: name}))
		} else {
			f.must(f.Enroll.DeleteNode(f.ctx, api.DeleteNodeRequest{Node: name, Force: true}))
		}
	case "label":
		f.UpdateNode(f.t, api.UpdateNodeRequest{Node: name, Name: newName, SetLabels: site})
		f.agents[newName] = f.agents[name]
		delete(f.agents, name)
	case "drain":
		availability := api.Availability(pick(string(api.Schedulable), string(api.Draining)))
		f.UpdateNode(f.t, api.UpdateNodeRequest{Node: name, Availability: availability})
	case "offline":
		f.setOffline(pick(name, ""))
	case "transport":
		f.agents[name].Heartbeat(f.t, api.HeartbeatRequest{
			TransportStatus: &api.TransportStatus{Transport: pick(api.Transports...)},
		})
	case "shed":
		f.Presence.RecordShed(auth.Caller{Node: f.agents[name].ID})
	case "wait":
		f.Clock.Advance(time.Duration(random.IntN(40)) * time.Second)
	case "deploy":
		def := f.definition(api.Placement{Labels: site}, atOnce)
		try(f.Apps.Deploy(f.ctx, api.DeployAppRequest{App: app, AppDefinition: def}))
	case "save":
		def := f.definition(api.Placement{Labels: site}, atOnce)
		try(f.Apps.Put(f.ctx, api.PutAppRequest{App: app, AppDefinition: def}))
	case "stop":
		try(f.Apps.Stop(f.ctx, api.ChangeAppRequest{App: app}))
	case "remove":
		try(f.Apps.Delete(f.ctx, api.DeleteAppRequest{App: app}))
	case "reconcile":
		f.reconcile()
	case "report":
		if f.Count(f.t, `FROM deployments WHERE node_id = $1`, f.agents[name].ID) > 0 {
			f.reportState(name, api.DeploymentState(pick("running", "degraded", "stopped")))
		}
	default:
		f.agents[name].Fetch(f.t)
		switch {
		case len(f.commands(name)) == 0:
		case change == "ack":
			try(nil, f.agents[name].Ack(f.t, f.commands(name)[0].id))
		case change == "succeed":
			f.succeed(name)
		default:
			f.fail(name)
		}
	}
	return fmt.Sprintf("%s, node %s, app %s", change, name, app)
}
