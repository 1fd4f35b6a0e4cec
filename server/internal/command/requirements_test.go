package command_test

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

func asOperator(t *testing.T, scope api.Scope, apps ...string) context.Context {
	return auth.WithOperator(t.Context(), auth.Operator{Scope: scope, Apps: apps})
}

// stopService stops a single service. That requires an agent capability, because
// an older agent would ignore the service list and stop the whole app.
var stopService = api.SendCommandRequest{
	Node: "web", Kind: "stop", Payload: json.RawMessage(`{"app_id": "app_1", "app": "web", "services": ["db"]}`),
}

// An agent reports its capabilities in each ack and in the Hello field of a
// heartbeat. The server checks both: one command is canceled when the agent acks it,
// and the other after the agent has sent a Hello.
func TestCommandNeverRunsWithoutItsCapabilities(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web")
		beforeHello, afterHello, plain := a.Send(t, stopService), a.Send(t, stopService), a.SendStop(t)
		_, commands := decodeCommands(t, a, a.Fetch(t))
		if got := fmt.Sprint(commands[0].Requires, commands[2].Requires); got != "[app-services] []" {
			t.Errorf("requires = %s, want [app-services] []", got)
		}
		_, err := f.Commands.Ack(a.Context(t.Context()), api.AckRequest{ID: beforeHello.ID})
		servertest.WantCode(t, "ack without the capability", err, api.CommandCanceled)

		a.Heartbeat(t, api.HeartbeatRequest{Hello: &api.Hello{}})
		if got := a.WithSession(a.Session.Epoch, a.Session.Starts+1, "upgraded").Fetch(t); len(got.Commands) != 2 {
			t.Errorf("a later session fetched %d commands, want 2", len(got.Commands))
		}
		if _, commands = decodeCommands(t, a, a.Fetch(t)); len(commands) != 1 || commands[0].ID != plain.ID {
			t.Errorf("fetched %+v, want only %s", commands, plain.ID)
		}
		for _, id := range []string{beforeHello.ID, afterHello.ID} {
			if c := f.CommandStatus(t, id); c.State != api.Canceled || c.Reason != "capability_missing" {
				t.Errorf("command is %s (%s), want canceled (capability_missing)", c.State, c.Reason)
			}
		}
		_, err = f.Commands.Send(asOperator(t, api.ScopeAdmin), stopService)
		servertest.WantCode(t, "send to an old agent", err, api.CapabilityMissing)
	})
}

func TestRawDeployWithHostAccess(t *testing.T) {
	payload := json.RawMessage(`{"deployment_id": "dep_1", "app_id": "app_1", "app": "web", "revision": 1, "spec":
		{"services": {"web": {"image": "x", "env": {"A": "hunter2"}, "container": {"privileged": true}}}}}`)
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		labels := api.Labels{"site": "a"}
		join := func(name string, tier int) *servertest.Agent {
			token := api.CreateJoinTokenRequest{Name: name, Labels: labels, AutoApprove: true}
			return f.JoinWith(t, token, api.JoinRequest{Tier: &tier})
		}
		low, high := join("low", 2), join("high", 3)
		send := api.SendCommandRequest{Node: low.ID, Kind: "deploy", Payload: payload}
		create := api.CreateBatchRequest{Labels: labels, Kind: "deploy", Payload: payload}

		_, err := f.Commands.Send(asOperator(t, api.ScopeDeploy), send)
		servertest.WantCode(t, "send with the deploy scope", err, api.InsufficientScope)
		_, err = f.Commands.CreateBatch(asOperator(t, api.ScopeDeploy), create)
		servertest.WantCode(t, "batch with the deploy scope", err, api.InsufficientScope)
		_, err = f.Commands.Send(asOperator(t, api.ScopeAdmin), send)
		servertest.WantCode(t, "send to a tier 2 node", err, api.TierTooLow)

		batch, err := f.Commands.CreateBatch(asOperator(t, api.ScopeAdmin), create)
		if err != nil || batch.Commands[api.Rejected] != 1 || len(low.Fetch(t).Commands) != 0 {
			t.Fatalf("CreateBatch() = %+v, %v; want the tier 2 node to be skipped", batch.Commands, err)
		}
		_, commands := decodeCommands(t, high, high.Fetch(t))
		if len(commands) != 1 || strings.Contains(string(commands[0].Payload), "hunter2") {
			t.Fatalf("the tier 3 node fetched %+v, want a redacted spec", commands)
		}
		if revision := high.AckSecrets(t, commands[0].ID).Revision; !strings.Contains(string(revision), "hunter2") {
			t.Errorf("the sealed revision is %s, want the complete spec", revision)
		}
		for _, shown := range []json.RawMessage{batch.Payload, f.CommandStatus(t, commands[0].ID).Payload} {
			if strings.Contains(string(shown), "hunter2") || !strings.Contains(string(shown), `"image":"x"`) {
				t.Errorf("operators see %s, want a redacted spec", shown)
			}
		}
	})
}

// The commands refer to the apps web and web2, which do not exist on the server. The
// token's limit must apply anyway, because commands remain after their app is removed.
func TestAppLimitedTokenSeesOnlyItsCommandsAndEvents(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a, ctx := f.Join(t, "node-1"), asOperator(t, api.ScopeOperate, "unused", "web")
		own := a.SendStop(t).ID
		for kind, payload := range map[string]string{"stop": `{"app_id": "app_2", "app": "web2"}`, "diagnostics": `{}`} {
			id := a.Send(t, api.SendCommandRequest{Kind: kind, Payload: json.RawMessage(payload)}).ID
			_, err := f.Commands.Get(ctx, api.CommandRequest{ID: id})
			servertest.WantCode(t, "get "+kind, err, api.InsufficientScope)
			_, err = f.Commands.Cancel(ctx, api.CancelCommandRequest{ID: id})
			servertest.WantCode(t, "cancel "+kind, err, api.InsufficientScope)
		}
		commands, err := f.Commands.List(ctx, api.ListCommandsRequest{})
		if err != nil || len(commands.Items) != 1 || commands.Items[0].ID != own {
			t.Errorf("commands = %+v, %v; want only %s", commands.Items, err, own)
		}
		events, err := f.Events.List(ctx, api.ListEventsRequest{})
		if err != nil || len(events.Items) != 1 || events.Items[0].App != "web" || events.Items[0].Node != "node-1" {
			t.Errorf("events = %+v, %v; want one for web on node-1", events.Items, err)
		}
		if _, err := f.Commands.Cancel(ctx, api.CancelCommandRequest{ID: own}); err != nil {
			t.Errorf("Cancel() of the app's own command = %v", err)
		}
	})
}
