package command_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

// decodeCommands verifies and decodes a fetch response as an agent would.
func decodeCommands(
	t *testing.T, a *servertest.Agent, res api.CommandsResponse,
) (items []api.CommandItem, commands []api.Command) {
	t.Helper()
	for _, raw := range res.Commands {
		var item api.CommandItem
		var c api.Command
		if err := json.Unmarshal(raw, &item); err != nil {
			t.Fatal(err)
		}
		a.OpenEnvelope(t, seal.TagCommand, item.Envelope, &c)
		items, commands = append(items, item), append(commands, c)
	}
	return items, commands
}

// deployPayload returns a deploy payload padded with filler to about size
// bytes.
func deployPayload(filler string, size int) json.RawMessage {
	data, err := json.Marshal(api.DeployPayload{
		DeploymentID: "dep_1", AppID: "app_1", App: "web", Revision: 1,
		Spec: api.AppSpec{Services: map[string]api.Service{
			"web": {Image: "web:1", Env: map[string]string{"PAD": strings.Repeat("x", 10)}},
		}},
	})
	if err != nil {
		panic(err)
	}
	return json.RawMessage(strings.Replace(string(data), strings.Repeat("x", 10),
		strings.Repeat(filler, max(size-len(data)+10, 0)/len(filler)), 1))
}

func TestFetchDeliversInOrder(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a, other := f.Join(t, "web"), f.Join(t, "other")
		var want []string
		for range 3 {
			want = append(want, a.SendStop(t).ID)
			other.SendStop(t)
		}
		startBy := f.Clock.Now().Add(time.Hour)
		last := a.Send(t, api.SendCommandRequest{
			Kind: "deploy", Payload: deployPayload("x", 0), ExpiresInS: 60, StartBy: &startBy,
		})
		want = append(want, last.ID)
		for range 2 { // the second fetch redelivers the same commands
			res := a.Fetch(t)
			items, commands := decodeCommands(t, a, res)
			var got []string
			for i, c := range commands {
				got = append(got, c.ID)
				if items[i].State != api.Delivered || i > 0 && items[i].Seq <= items[i-1].Seq {
					t.Errorf("item %d: state %s, seq %d; want delivered with increasing seq",
						i, items[i].State, items[i].Seq)
				}
			}
			if !slices.Equal(got, want) || res.More {
				t.Fatalf("Fetch() = %v, more = %v; want %v, false", got, res.More, want)
			}
			c := commands[3]
			if !c.ExpiresAt.Equal(f.Clock.Now().Add(time.Minute)) ||
				!c.StartBy.Equal(startBy) || !c.CreatedAt.Equal(f.Clock.Now()) {
				t.Errorf("CreatedAt, ExpiresAt, StartBy = %v, %v, %v; want now, +1m, +1h",
					c.CreatedAt, c.ExpiresAt, c.StartBy)
			}
			if !commands[0].ExpiresAt.Equal(f.Clock.Now().Add(api.DefaultCommandTTL)) || commands[0].StartBy != nil {
				t.Errorf("ExpiresAt, StartBy = %v, %v; want the default TTL and nil",
					commands[0].ExpiresAt, commands[0].StartBy)
			}
		}
		for _, id := range want { // the state survives a restart
			if s := f.Restarted().CommandStatus(t, id); s.State != api.Delivered || s.DeliveredAt == nil {
				t.Errorf("state of %s = %s, want delivered", id, s.State)
			}
		}
		if n := f.Count(t, `FROM events WHERE kind = 'command_delivered'`); n != 4 {
			t.Errorf("got %d command_delivered events, want 4", n)
		}
	})
}

func TestRedeliveryIsByteIdentical(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	a := f.Join(t, "web")
	a.Send(t, api.SendCommandRequest{
		Kind: "deploy",
		Payload: json.RawMessage(` { "app" : "web",  "app_id":"app_1", "deployment_id": "dep_1",
		"revision": 1, "spec": {"services": {"web":
		{"image": "web:1", "env": {"x": "<&>\u2028"} , "resources": {"cpu_cores": 1.50} }}} } `),
	})
	first, _ := decodeCommands(t, a, a.Fetch(t))
	f.Clock.Advance(time.Minute)
	again, _ := decodeCommands(t, a.WithServer(f.Restarted()), a.WithServer(f.Restarted()).Fetch(t))
	if first[0].Data != again[0].Data || first[0].Seq != again[0].Seq {
		t.Errorf("deliveries differ:\n%s\n%s", first[0].Data, again[0].Data)
	}
}

func TestFetchPages(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web")
		var all []string
		for range 60 {
			all = append(all, a.SendStop(t).ID)
		}
		var got []string
		after := int64(0)
		for page, want := range []int{50, 10, 0} {
			res, err := f.Commands.Fetch(a.Context(t.Context()), api.CommandsRequest{After: after, Limit: 1000})
			items, commands := decodeCommands(t, a, res)
			if err != nil || len(items) != want || res.More != (page == 0) {
				t.Fatalf("page %d: got %d commands, more = %v, %v; want %d", page, len(items), res.More, err, want)
			}
			for _, c := range commands {
				got = append(got, c.ID)
			}
			if want > 0 {
				after = items[want-1].Seq
			}
			if n := f.Count(t, `FROM commands WHERE state = 'delivered'`); n != len(got) {
				t.Errorf("page %d: %d commands are marked delivered, want %d", page, n, len(got))
			}
		}
		if !slices.Equal(got, all) {
			t.Errorf("fetched %v, want %v", got, all)
		}
		res, err := f.Commands.Fetch(a.Context(t.Context()), api.CommandsRequest{Limit: 1})
		if err != nil || len(res.Commands) != 1 || !res.More {
			t.Errorf("Fetch(limit 1) = %d commands, more = %v, %v; want 1, true", len(res.Commands), res.More, err)
		}
	})
}

// Responses stay within the agent's size limit, and a large command cannot
// block the ones behind it.
func TestFetchLimitsResponseSize(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web")
		sent := 0
		for filler, size := range map[string]int{
			"x": api.MaxDocument, "<": api.MaxDocument, `\"`: api.MaxDocument, "\u2028": 200_000,
		} {
			_, err := f.Commands.Send(asOperator(t, api.ScopeAdmin), api.SendCommandRequest{
				Node: a.ID, Kind: "deploy", Payload: deployPayload(filler, size),
			})
			if err == nil {
				sent++
			} else if !errors.Is(err, api.TooLarge) || filler == "x" {
				t.Errorf("Send() with %d bytes of %q: %v", size, filler, err)
			}
		}
		got := 0
		for after := int64(0); ; {
			res, err := f.Commands.Fetch(a.Context(t.Context()), api.CommandsRequest{After: after})
			if err != nil {
				t.Fatal(err)
			}
			body, err := json.Marshal(res)
			if err != nil || len(body) >= api.MaxBody {
				t.Fatalf("response is %d bytes, %v; want less than MaxBody", len(body), err)
			}
			items, _ := decodeCommands(t, a, res)
			if len(items) == 0 {
				break
			}
			got, after = got+len(items), items[len(items)-1].Seq
			if n := f.Count(t, `FROM commands WHERE state = 'delivered'`); n != got {
				t.Errorf("%d commands are marked delivered, want %d", n, got)
			}
		}
		if got != sent || sent < 3 {
			t.Errorf("fetched %d of %d commands, want all and at least 3", got, sent)
		}
	})
}

func TestFetchOmitsExpiredCommands(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web")
		a.SendStop(t)
		f.Clock.Advance(api.DefaultCommandTTL - time.Millisecond)
		later := a.SendStop(t)
		if n := len(a.Fetch(t).Commands); n != 2 {
			t.Errorf("fetched %d commands before expiry, want 2", n)
		}
		f.Clock.Advance(time.Millisecond)
		if _, commands := decodeCommands(t, a, a.Fetch(t)); len(commands) != 1 || commands[0].ID != later.ID {
			t.Errorf("Fetch() at expiry = %v, want only the later command", commands)
		}
	})
}

func TestSeqAlwaysIncreases(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web")
		last := int64(0)
		wantIncrease := func(desc string) {
			t.Helper()
			seq := a.SendStop(t).Seq
			if seq <= last || seq < f.Clock.Now().UnixMilli() {
				t.Errorf("%s: seq = %d, want more than %d and at least %d", desc, seq, last, f.Clock.Now().UnixMilli())
			}
			last = seq
		}
		for range 20 {
			wantIncrease("in one millisecond")
		}
		f.Clock.Advance(-time.Hour)
		wantIncrease("after the clock went back")
		f.Clock.Advance(2 * time.Hour)
		wantIncrease("later")
		if last != f.Clock.Now().UnixMilli() {
			t.Errorf("seq = %d, want the current time in milliseconds", last)
		}
		// Simulate a restore from a backup, which rewinds the counter.
		f.Exec(t, `UPDATE nodes SET command_seq = 0`)
		f.Clock.Advance(time.Millisecond)
		wantIncrease("after a restore")
	})
}

func TestSendRejectsInvalidCommands(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		operate, observe := int(api.TierOperate), int(api.TierObserve)
		a := f.Join(t, "web")
		low := f.JoinWith(t, api.CreateJoinTokenRequest{Name: "low"}, api.JoinRequest{Tier: &operate})
		f.JoinWith(t, api.CreateJoinTokenRequest{Name: "none"}, api.JoinRequest{Tier: &observe})
		revoked := f.Join(t, "revoked")
		if _, err := f.Enroll.Revoke(t.Context(), api.RevokeNodeRequest{Node: "revoked"}); err != nil {
			t.Fatal(err)
		}
		f.Token(t, api.CreateJoinTokenRequest{Name: "pending"})
		stop := json.RawMessage(`{"app_id": "app_1", "app": "web"}`)
		for _, c := range []struct {
			desc, node, kind string
			payload          json.RawMessage
			want             api.Code
		}{
			{"no such kind", a.ID, "shell", json.RawMessage(`{}`), api.Invalid},
			{"no payload", a.ID, "stop", nil, api.Invalid},
			{"null", a.ID, "stop", json.RawMessage(`null`), api.Invalid},
			{"incomplete payload", a.ID, "stop", json.RawMessage(`{"app": "web"}`), api.Invalid},
			{"wrong field type", a.ID, "stop", json.RawMessage(`{"app_id": 7, "app": "web"}`), api.Invalid},
			{"payload nested too deeply", a.ID, "stop", json.RawMessage(`{"app_id": "a", "app": "web", "x": ` +
				strings.Repeat("[", 10_000) + strings.Repeat("]", 10_000) + `}`), api.Invalid},
			{"payload too large", a.ID, "deploy", deployPayload("x", api.MaxDocument+1), api.TooLarge},
			{"no such node", "unknown", "stop", stop, api.NotFound},
			{"revoked node", revoked.ID, "stop", stop, api.NodeInactive},
			{"revoked node by name", "revoked", "stop", stop, api.NodeInactive},
			{"pending node", "pending", "stop", stop, api.NodeInactive},
			{"tier too low", "low", "deploy", deployPayload("x", 0), api.TierTooLow},
			{"observe-only tier", "none", "stop", stop, api.TierTooLow},
		} {
			_, err := f.Commands.Send(asOperator(t, api.ScopeAdmin), api.SendCommandRequest{
				Node: c.node, Kind: c.kind, Payload: c.payload,
			})
			servertest.WantCode(t, c.desc, err, c.want)
		}
		if n := f.Count(t, `FROM commands`) + f.Count(t, `FROM events WHERE kind = 'command_queued'`); n != 0 {
			t.Errorf("rejected commands left %d rows, want 0", n)
		}
		low.SendStop(t)
		f.Commands.Send(asOperator(t, api.ScopeAdmin), api.SendCommandRequest{
			Node: "web", Kind: "deploy", Payload: deployPayload("x", 0),
		})
		if n := f.Count(t, `FROM commands`); n != 2 {
			t.Errorf("stored %d valid commands, want 2", n)
		}
	})
}

func TestListFiltersAndPages(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a, b := f.Join(t, "a"), f.Join(t, "b")
		first, second, third := a.SendStop(t), b.SendStop(t), a.SendStop(t)
		a.Run(t, first.ID, api.Result{Status: api.OutcomeSucceeded, Output: json.RawMessage(`{"deployment_ids": []}`)})
		for _, c := range []struct {
			req  api.ListCommandsRequest
			want []string
		}{
			{api.ListCommandsRequest{}, []string{third.ID, second.ID, first.ID}},
			{api.ListCommandsRequest{Node: "a"}, []string{third.ID, first.ID}},
			{api.ListCommandsRequest{Node: b.ID}, []string{second.ID}},
			{api.ListCommandsRequest{State: api.Succeeded}, []string{first.ID}},
			{api.ListCommandsRequest{App: "app_1", State: api.Queued}, []string{second.ID}},
			{api.ListCommandsRequest{App: "nothing"}, nil},
			{api.ListCommandsRequest{PageRequest: api.PageRequest{Limit: 2}}, []string{third.ID, second.ID}},
			{api.ListCommandsRequest{PageRequest: api.PageRequest{Limit: 2, After: second.ID}}, []string{first.ID}},
		} {
			page, err := f.Commands.List(t.Context(), c.req)
			var got []string
			for _, item := range page.Items {
				got = append(got, item.ID)
			}
			wantNext := c.req.Limit == 2 && c.req.After == ""
			if err != nil || !slices.Equal(got, c.want) || (page.Next != "") != wantNext {
				t.Errorf("List(%+v) = %v, next %q, %v; want %v", c.req, got, page.Next, err, c.want)
			}
		}
		_, err := f.Commands.List(t.Context(), api.ListCommandsRequest{Node: "unknown"})
		if !errors.Is(err, api.NotFound) {
			t.Errorf("List() for an unknown node = %v, want not_found", err)
		}
		s := f.CommandStatus(t, first.ID)
		if string(s.Result.Output) != `{"deployment_ids":[]}` || s.Result.Status != api.OutcomeSucceeded {
			t.Errorf("Result = %+v, want the reported status and output", s.Result)
		}
	})
}

func TestListLimitsResponseSize(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	a := f.Join(t, "web")
	want := 12
	for i := range want {
		payload := strings.Replace(string(deployPayload("x", 200_000)), "dep_1", fmt.Sprintf("dep_%d", i), 1)
		a.Send(t, api.SendCommandRequest{Kind: "deploy", Payload: json.RawMessage(payload)})
	}
	got, after := 0, ""
	for range want + 1 {
		page, err := f.Commands.List(t.Context(), api.ListCommandsRequest{PageRequest: api.PageRequest{After: after}})
		if err != nil {
			t.Fatal(err)
		}
		if body, err := json.Marshal(page); err != nil || len(body) > api.MaxBody {
			t.Errorf("response is %d bytes, %v; want at most MaxBody", len(body), err)
		}
		got, after = got+len(page.Items), page.Next
		if after == "" {
			break
		}
	}
	if got != want {
		t.Errorf("listed %d commands, want %d", got, want)
	}
}

// A command's queue position counts only the unacknowledged commands of its own node.
func TestQueuePosition(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a, other := f.Join(t, "web"), f.Join(t, "other")
		other.SendStop(t)
		ids := []string{a.SendStop(t).ID, a.SendStop(t).ID, a.SendStop(t).ID}
		positions := func() (all []int) {
			for _, id := range ids {
				all = append(all, f.CommandStatus(t, id).Position)
			}
			return all
		}
		if got := positions(); !slices.Equal(got, []int{1, 2, 3}) {
			t.Errorf("positions = %v, want [1 2 3]", got)
		}
		a.Fetch(t)
		if err := a.Ack(t, ids[0]); err != nil {
			t.Fatal(err)
		}
		if got := positions(); !slices.Equal(got, []int{0, 1, 2}) {
			t.Errorf("positions after an ack = %v, want [0 1 2]", got)
		}
	})
}
