package sim

import (
	"bytes"
	"context"
	"errors"
	"regexp"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/faultnet"
	"github.com/beckon-fleet/beckon/e2e/harness/simcluster"
)

// lies are what a proxy that opens TLS could say in the server's place, and what
// becomes of a command meanwhile.
var (
	oneAck = faultnet.ReplayFirst()
	lies   = []lie{
		{"an ack", api.Ack, faultnet.Respond(200, "application/json", `{"state": "acked"}`), api.Delivered},
		{"an ack that is true", api.Ack, oneAck, ""},
		{"the same for another command", api.Ack, oneAck, api.Acked},
		{"a canceled command", api.Ack, faultnet.ForgeError(api.CommandCanceled), api.Delivered},
		{"a result that was stored", api.PostResult, faultnet.Respond(200, "application/json", `{"state": "succeeded"}`), api.Acked},
		{"a result that differs", api.PostResult, faultnet.ForgeError(api.ResultConflict), api.Acked},
		{"no commands", api.FetchCommands, faultnet.Respond(200, "application/json", `{"commands": [], "more": false, "cursor": 7}`), api.Queued},
		{"a list without its members", api.FetchCommands, faultnet.RewriteBody(func(list []byte) []byte {
			return regexp.MustCompile(`"commands":\[.*\]`).ReplaceAll(list, []byte(`"commands":[]`))
		}), api.Delivered},
		{"a config with a lower tier", api.GetConfig, faultnet.RewriteBody(func(config []byte) []byte {
			return bytes.Replace(config, []byte(`"data":"{`), []byte(`"data":"{\"tier\":0,`), 1)
		}), api.Queued},
		{"a revoked node", api.Heartbeat, faultnet.ForgeError(api.NodeRevoked), ""},
		{"an old agent", api.Heartbeat, faultnet.ForgeError(api.UpgradeRequired), ""},
		{"a forked identity", api.Heartbeat, faultnet.ForgeError(api.DuplicateIdentity), ""},
		{"yesterday's heartbeat", api.Heartbeat, faultnet.ReplayFirst(), ""},
		{"a revoked stream", api.Stream, faultnet.Respond(200, "text/event-stream", "event: revoked\ndata: {}\n\n"), ""},
	}
)

type lie struct {
	name   string
	call   api.AnyEndpoint
	answer faultnet.Handler
	state  api.State // "" where it ends all the same
}

// Whoever opens TLS can keep a node and its server apart, and no more: neither
// believes what the other has not said, and all is well once the lies have ended.
func TestProxyThatLies(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := newOffice(t)
		cfg, way := o.config(), o.proxy.Faults
		cfg.WrapTransport = nil // not all of it will be as the contract has it
		o.enter(cfg)
		p := o.StartAgent(cfg)
		time.Sleep(time.Minute)
		for i, l := range lies {
			way.Inject(l.call, l.answer)
			if l.name == "a revoked stream" {
				o.carry(false)
			}
			if l.state == api.Queued { // so that the node asks for its config
				simcluster.Must(o.Cluster, api.PutNodeSettings, api.PutNodeSettingsRequest{Node: "web-1", Settings: api.Settings{MetricsIntervalS: 30 + i}})
			}
			c := o.SendCommand("web-1")
			time.Sleep(time.Minute)
			if now := o.Command(c.ID); l.state != "" && now.State != l.state || now.Reason != "" {
				t.Errorf("%s: the command is %s, %s; want %s", l.name, now.State, now.Reason, l.state)
			}
			way.Reset()
			time.Sleep(time.Minute) // nothing of it asks for a longer pause
			if state := o.Command(c.ID).State; !state.Terminal() {
				t.Errorf("%s: afterwards the command is %s", l.name, state)
			}
			o.ExpectLifecycleEvents(c.ID)
			if n := o.Node("web-1"); n.Presence != api.Online || n.Status != api.StatusActive {
				t.Errorf("%s: afterwards the node is %s, %s", l.name, n.Status, n.Presence)
			}
			select {
			case <-p.Done:
				t.Fatalf("%s: the agent ended with %v", l.name, p.Stop())
			default:
			}
		}
		simcluster.Must(o.Cluster, api.RevokeNode, api.RevokeNodeRequest{Node: "web-1"})
		time.Sleep(time.Minute)
		if s, err := agent.ReadStatus(cfg); err != nil || s.Agent != "revoked" {
			t.Errorf("the server's own word counts, and the agent is %+v, %v", s, err)
		}
	})
}

// Nor can it join in a machine's place, or have it join another cluster.
func TestProxyThatLiesToJoins(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := newOffice(t)
		swapped := faultnet.RewriteBody(func(document []byte) []byte { // what to seal to
			key := regexp.MustCompile(`(sealing_keys\\":\[\\")[^\\]*`)
			return key.ReplaceAll(document, []byte("${1}"+"CQAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA="))
		})
		replayed := faultnet.ReplayFirst()
		if err := o.try(api.Join, replayed); err != nil {
			t.Fatal(err)
		}
		for _, l := range []lie{
			{name: "another key to seal to", call: api.GetTrust, answer: swapped},
			{name: "a refusal of the trust document", call: api.GetTrust, answer: faultnet.ForgeError(api.NodeRevoked)},
			{name: "a used token", call: api.Join, answer: faultnet.ForgeError(api.TokenUsed)},
			{name: "an old agent", call: api.Join, answer: faultnet.ForgeError(api.UpgradeRequired)},
			{name: "another status", call: api.Join, answer: faultnet.RewriteBody(func(joined []byte) []byte {
				return bytes.Replace(joined, []byte(`"status":"active"`), []byte(`"status":"awaiting_approval"`), 1)
			})},
			{name: "the join of another machine", call: api.Join, answer: replayed},
		} {
			if err := o.try(l.call, l.answer); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("%s: want it tried again and again, got %v", l.name, err)
			}
		}
	})
}

// try joins a new node for a minute while a call is answered otherwise, and then
// without that: the token is as good as before.
func (o *office) try(call api.AnyEndpoint, answer faultnet.Handler) error {
	o.T.Helper()
	cfg, way := o.config(), o.proxy.Faults
	cfg.WrapTransport = nil
	token := simcluster.Must(o.Cluster, api.CreateJoinToken, api.CreateJoinTokenRequest{AllowMachineReuse: true, AutoApprove: true, AllowSigned: true})
	by := agent.JoinOptions{URL: token.URL, Token: token.Token, Pin: token.CASHA256}
	way.Inject(call, answer)
	ctx, cancel := context.WithTimeout(o.T.Context(), time.Minute)
	defer cancel()
	_, refused := agent.Join(ctx, cfg, by)
	way.Reset()
	if joined, err := agent.Join(o.T.Context(), cfg, by); err != nil || joined.NodeID != token.NodeID {
		o.T.Errorf("afterwards it joined as %+v, %v", joined, err)
	}
	return refused
}
