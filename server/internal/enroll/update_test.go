package enroll_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

func deployShop(t *testing.T, f *servertest.Fleet, p api.Placement) api.DeployAppResponse {
	t.Helper()
	req := api.DeployAppRequest{App: "shop", AppDefinition: servertest.Definition("shop:1", p)}
	res, err := f.Apps.Deploy(servertest.Admin(t), req)
	if err != nil {
		t.Fatal(err)
	}
	return res
}

func TestRenameNode(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a, hello := f.Join(t, "web"), api.HeartbeatRequest{
			Hello: &api.Hello{Hostname: "web", Capabilities: api.Capabilities()},
		}
		a.Heartbeat(t, hello)
		deployShop(t, f, api.Placement{Node: "web"})
		f.UpdateNode(t, api.UpdateNodeRequest{Node: "web", Name: "front"})

		if !a.Heartbeat(t, api.HeartbeatRequest{}).HelloRequested {
			t.Error("no hello was requested, so the agent would not receive its new name")
		}
		if res := a.Heartbeat(t, hello); res.Name != "front" || res.HelloRequested {
			t.Errorf("response to the hello = %+v, want the new name", res)
		}
		f.Join(t, "web")
		if res := deployShop(t, f, api.Placement{}); len(res.Items) != 1 || res.Items[0].NodeID != a.ID {
			t.Errorf("deployments = %+v, want one on the renamed node", res.Items)
		}
	})
}

func TestUpdateNodeDryRun(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web")
		f.UpdateNode(t, api.UpdateNodeRequest{Node: "web", SetLabels: api.Labels{"a": "1", "b": "1", "c": "1"}})
		describe := func(n api.Node) string { return fmt.Sprintf("%s %s %s", n.Name, n.Labels, n.Availability) }
		events := len(f.EventKinds(t, a.ID))
		const before, after = "web a=1,b=1,c=1 schedulable", "front a=1,b=2 cordoned"
		for _, step := range []struct {
			dryRun bool
			stored string
			events int
		}{{true, before, 0}, {false, after, 3}, {false, after, 3}} {
			res := f.UpdateNode(t, api.UpdateNodeRequest{
				Node: a.ID, Name: "front", SetLabels: api.Labels{"b": "2"}, UnsetLabels: []string{"c"},
				Availability: api.Cordoned, DryRun: step.dryRun,
			})
			stored, added := describe(f.Node(t, a.ID)), f.EventKinds(t, a.ID)[events:]
			if describe(res.Node) != after || stored != step.stored || len(added) != step.events {
				t.Errorf("%+v: returned %q, stored %q, events %v", step, describe(res.Node), stored, added)
			}
		}
	})
}

func TestUpdateNodeRejections(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		f.Join(t, "web")
		f.Token(t, api.CreateJoinTokenRequest{Name: "pending"})
		full := api.Labels{}
		for i := range 32 {
			full[fmt.Sprint("k", i)] = ""
		}
		f.UpdateNode(t, api.UpdateNodeRequest{Node: "web", SetLabels: full})
		for code, requests := range map[api.Code][]api.UpdateNodeRequest{
			api.NotFound:     {{Node: "db", Name: "x"}},
			api.NodeInactive: {{Node: "pending", Name: "x"}},
			api.NameTaken:    {{Node: "web", Name: "pending"}, {Node: "web", Name: "pending", DryRun: true}},
			api.Invalid: {
				{},
				{Name: "Web"},
				{Availability: "paused"},
				{UnsetLabels: []string{"a=b"}},
				{SetLabels: full, UnsetLabels: []string{"k1"}},
				{Node: "web", SetLabels: api.Labels{"extra": ""}},
			},
		} {
			for _, req := range requests {
				err := req.Validate()
				if err == nil {
					_, err = f.Enroll.UpdateNode(servertest.Admin(t), req)
				}
				servertest.WantCode(t, fmt.Sprintf("%+v", req), err, code)
			}
		}

		deployer := servertest.Operator(t, api.ScopeDeploy)
		for _, req := range []api.UpdateNodeRequest{{Name: "x"}, {SetLabels: full}, {UnsetLabels: []string{"k1"}}} {
			req.Node = "web"
			_, err := f.Enroll.UpdateNode(deployer, req)
			servertest.WantCode(t, fmt.Sprintf("%+v", req), err, api.InsufficientScope)
		}
		_, err := f.Enroll.UpdateNode(deployer, api.UpdateNodeRequest{Node: "web", Availability: api.Cordoned})
		if err != nil {
			t.Errorf("cordon with scope deploy = %v, want nil", err)
		}
	})
}

func TestDeleteNode(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web")
		f.Join(t, "idle")
		f.Token(t, api.CreateJoinTokenRequest{Name: "pending"})
		deployShop(t, f, api.Placement{Node: "web"})
		_, err := f.Enroll.DeleteNode(t.Context(), api.DeleteNodeRequest{Node: "web"})
		servertest.WantCode(t, "node with an app", err, api.NodeInUse)

		for _, req := range []api.DeleteNodeRequest{
			{Node: "idle"}, {Node: "pending"}, {Node: "web", Force: true}, {Node: a.ID},
		} {
			if n, err := f.Enroll.DeleteNode(t.Context(), req); err != nil || n.Status != api.StatusRevoked {
				t.Fatalf("DeleteNode(%+v) = %s, %v; want a revoked node", req, n.Status, err)
			}
		}
		if page, err := f.Nodes.List(t.Context(), api.ListNodesRequest{}); err != nil || len(page.Items) != 0 {
			t.Errorf("List() = %+v, %v; want no nodes", page.Items, err)
		}
		_, err = f.Nodes.Get(t.Context(), api.NodeRequest{Node: "web"})
		servertest.WantCode(t, "lookup by name", err, api.NotFound)
		servertest.WantCode(t, "request from the agent", f.Authorize(t, a.ID), api.NodeRevoked)
		if kinds := f.EventKinds(t, a.ID); slices.Index(kinds, "node_deleted") != len(kinds)-1 {
			t.Errorf("events = %v, want a single node_deleted at the end", kinds)
		}
		if successor := f.Join(t, "web"); f.Node(t, "web").ID != successor.ID {
			t.Error("the name does not refer to the node that reused it")
		}
	})
}

func TestUpdateNodePreviewsApps(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a, site := f.Join(t, "web"), api.Labels{"site": "a"}
		a.Heartbeat(t, api.HeartbeatRequest{})
		f.Join(t, "spare").Heartbeat(t, api.HeartbeatRequest{})
		f.JoinUnapproved(t, api.CreateJoinTokenRequest{Name: "new"}, api.JoinRequest{})
		f.UpdateNode(t, api.UpdateNodeRequest{Node: "web", SetLabels: site})
		d := deployShop(t, f, api.Placement{Labels: site}).Items[0]
		output := []byte(`{"instances": [{"id": "c1", "service": "shop", "replica": 1, "state": "running"}]}`)
		a.Run(t, d.CommandID, api.Result{Status: api.OutcomeSucceeded, Output: output})
		if err := f.Controller.Reconcile(t.Context()); err != nil {
			t.Fatal(err)
		}

		for want, req := range map[string]api.UpdateNodeRequest{
			"[]":        {Node: "new", SetLabels: site},
			"[add]":     {Node: "spare", SetLabels: site},
			"[keep]":    {Node: "web", Availability: api.Cordoned},
			"[blocked]": {Node: "web", Availability: api.Draining},
			"[remove]":  {Node: "web", UnsetLabels: []string{"site"}},
		} {
			req.DryRun = true
			var got []api.PlacementAction
			for _, app := range f.UpdateNode(t, req).Apps {
				got = append(got, app.Action)
			}
			if fmt.Sprint(got) != want {
				t.Errorf("UpdateNode(%+v) has actions %v, want %s", req, got, want)
			}
		}
	})
}
