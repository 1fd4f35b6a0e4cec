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
	replayedAck = faultnet.ReplayFirst()
	forgeries   = []forgery{
		{"an ack", api.Ack, faultnet.Respond(200, "application/json", `{"state": "acked"}`), api.Delivered},
		{"an ack that is true", api.Ack, replayedAck, ""},
		{"the same for another command", api.Ack, replayedAck, api.Acked},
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

type forgery struct {
	name     string
	endpoint api.AnyEndpoint
	handler  faultnet.Handler
	state    api.State // "" where it ends all the same
}

// Whoever opens TLS can keep a node and its server apart, and no more: neither
// believes what the other has not said, and all is well once the lies have ended.
func TestSignedModeRejectsForgedResponses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sc := newInterceptedCluster(t)
		cfg, faults := sc.agentConfig(), sc.proxy.Faults
		cfg.WrapTransport = nil // not all of it will be as the contract has it
		sc.joinSigned(cfg)
		p := sc.StartAgent(cfg)
		time.Sleep(time.Minute)
		for i, f := range forgeries {
			faults.Inject(f.endpoint, f.handler)
			if f.name == "a revoked stream" {
				sc.setBypass(false)
			}
			if f.state == api.Queued { // so that the node asks for its config
				simcluster.Must(sc.Cluster, api.PutNodeSettings, api.PutNodeSettingsRequest{Node: "web-1", Settings: api.Settings{MetricsIntervalS: 30 + i}})
			}
			c := sc.SendCommand("web-1")
			time.Sleep(time.Minute)
			if now := sc.Command(c.ID); f.state != "" && now.State != f.state || now.Reason != "" {
				t.Errorf("%s: the command is %s, %s; want %s", f.name, now.State, now.Reason, f.state)
			}
			faults.Reset()
			time.Sleep(time.Minute) // nothing of it asks for a longer pause
			if state := sc.Command(c.ID).State; !state.Terminal() {
				t.Errorf("%s: afterwards the command is %s", f.name, state)
			}
			sc.ExpectLifecycleEvents(c.ID)
			if n := sc.Node("web-1"); n.Presence != api.Online || n.Status != api.StatusActive {
				t.Errorf("%s: afterwards the node is %s, %s", f.name, n.Status, n.Presence)
			}
			select {
			case <-p.Done:
				t.Fatalf("%s: the agent ended with %v", f.name, p.Stop())
			default:
			}
		}
		simcluster.Must(sc.Cluster, api.RevokeNode, api.RevokeNodeRequest{Node: "web-1"})
		time.Sleep(time.Minute)
		if s, err := agent.ReadStatus(cfg); err != nil || s.Agent != "revoked" {
			t.Errorf("the server's own word counts, and the agent is %+v, %v", s, err)
		}
	})
}

// Nor can it join in a machine's place, or have it join another cluster.
func TestSignedJoinRejectsForgedResponses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sc := newInterceptedCluster(t)
		swapped := faultnet.RewriteBody(func(document []byte) []byte { // what to seal to
			key := regexp.MustCompile(`(sealing_keys\\":\[\\")[^\\]*`)
			return key.ReplaceAll(document, []byte("${1}"+"CQAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA="))
		})
		replayed := faultnet.ReplayFirst()
		if err := sc.joinWithFault(api.Join, replayed); err != nil {
			t.Fatal(err)
		}
		for _, f := range []forgery{
			{name: "another key to seal to", endpoint: api.GetTrust, handler: swapped},
			{name: "a refusal of the trust document", endpoint: api.GetTrust, handler: faultnet.ForgeError(api.NodeRevoked)},
			{name: "a used token", endpoint: api.Join, handler: faultnet.ForgeError(api.TokenUsed)},
			{name: "an old agent", endpoint: api.Join, handler: faultnet.ForgeError(api.UpgradeRequired)},
			{name: "another status", endpoint: api.Join, handler: faultnet.RewriteBody(func(joined []byte) []byte {
				return bytes.Replace(joined, []byte(`"status":"active"`), []byte(`"status":"awaiting_approval"`), 1)
			})},
			{name: "the join of another machine", endpoint: api.Join, handler: replayed},
		} {
			if err := sc.joinWithFault(f.endpoint, f.handler); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("%s: want it tried again and again, got %v", f.name, err)
			}
		}
	})
}

// joinWithFault joins a new node for a minute while a call is answered otherwise, and then
// without that: the token is as good as before.
func (sc *interceptedCluster) joinWithFault(endpoint api.AnyEndpoint, handler faultnet.Handler) error {
	sc.T.Helper()
	cfg, faults := sc.agentConfig(), sc.proxy.Faults
	cfg.WrapTransport = nil
	token := simcluster.Must(sc.Cluster, api.CreateJoinToken, api.CreateJoinTokenRequest{AllowMachineReuse: true, AutoApprove: true, AllowSigned: true})
	opts := agent.JoinOptions{URL: token.URL, Token: token.Token, Pin: token.CASHA256}
	faults.Inject(endpoint, handler)
	ctx, cancel := context.WithTimeout(sc.T.Context(), time.Minute)
	defer cancel()
	_, firstErr := agent.Join(ctx, cfg, opts)
	faults.Reset()
	if joined, err := agent.Join(sc.T.Context(), cfg, opts); err != nil || joined.NodeID != token.NodeID {
		sc.T.Errorf("afterwards it joined as %+v, %v", joined, err)
	}
	return firstErr
}
