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
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// forgeries returns responses that a TLS-intercepting proxy could forge. The
// cases must run in order.
func forgeries() []forgery {
	replayedAck := faultnet.ReplayFirst()
	return []forgery{
		{"forged ack", api.Ack, faultnet.Respond(200, "application/json", `{"state": "acked"}`), api.Delivered},
		{"genuine ack, recorded", api.Ack, replayedAck, ""},
		{"ack replayed for another command", api.Ack, replayedAck, api.Acked},
		{"forged cancellation", api.Ack, faultnet.ForgeError(api.CommandCanceled), api.Delivered},
		{
			"forged result confirmation", api.PostResult,
			faultnet.Respond(200, "application/json", `{"state": "succeeded"}`), api.Acked,
		},
		{"forged result conflict", api.PostResult, faultnet.ForgeError(api.ResultConflict), api.Acked},
		{
			"forged empty command list", api.FetchCommands,
			faultnet.Respond(200, "application/json", `{"commands": [], "more": false, "cursor": 7}`), api.Queued,
		},
		{"commands removed from list", api.FetchCommands, faultnet.RewriteBody(func(list []byte) []byte {
			return regexp.MustCompile(`"commands":\[.*\]`).ReplaceAll(list, []byte(`"commands":[]`))
		}), api.Delivered},
		{"modified config", api.GetConfig, faultnet.RewriteBody(func(config []byte) []byte {
			return bytes.Replace(config, []byte(`"data":"{`), []byte(`"data":"{\"tier\":0,`), 1)
		}), api.Queued},
		{"forged revocation", api.Heartbeat, faultnet.ForgeError(api.NodeRevoked), ""},
		{"forged upgrade_required", api.Heartbeat, faultnet.ForgeError(api.UpgradeRequired), ""},
		{"forged duplicate_identity", api.Heartbeat, faultnet.ForgeError(api.DuplicateIdentity), ""},
		{"replayed heartbeat response", api.Heartbeat, faultnet.ReplayFirst(), ""},
		{
			"forged revoked event", api.Stream,
			faultnet.Respond(200, "text/event-stream", "event: revoked\ndata: {}\n\n"), "",
		},
	}
}

type forgery struct {
	name     string
	endpoint api.AnyEndpoint
	handler  faultnet.Handler
	state    api.State // state in which the forgery leaves a command stuck, if any
}

// A TLS-intercepting proxy can deny service, but the agent rejects any response
// that it forges. The node recovers as soon as the forgery stops.
func TestSignedModeRejectsForgedResponses(t *testing.T) {
	testenv.SkipIfShort(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sim := newInterceptedFleet(t)
		cfg, faults := sim.agentConfig(), sim.proxy.Faults
		cfg.WrapTransport = nil // forged responses need not match the OpenAPI document
		sim.joinSigned(cfg)
		running := sim.StartAgent(cfg)
		time.Sleep(time.Minute)
		for i, f := range forgeries() {
			faults.Inject(f.endpoint, f.handler)
			if f.name == "forged revoked event" {
				sim.setBypassProxy(false) // forces the stream to reconnect
			}
			if f.state == api.Queued { // force a config fetch
				simfleet.Must(sim.Fleet, api.PutNodeSettings, api.PutNodeSettingsRequest{
					Node: "web-1", Settings: api.Settings{MetricsIntervalS: 30 + i},
				})
			}
			c := sim.SendCommand("web-1")
			time.Sleep(time.Minute)
			if got := sim.Command(c.ID); f.state != "" && got.State != f.state || got.Reason != "" {
				t.Errorf("%s: command is %s (reason %q), want %s", f.name, got.State, got.Reason, f.state)
			}
			faults.Reset()
			time.Sleep(time.Minute) // the agent must ignore a forged Retry-After
			if state := sim.Command(c.ID).State; !state.Terminal() {
				t.Errorf("%s: command state after recovery = %s, want a terminal state", f.name, state)
			}
			sim.ExpectLifecycleEvents(c.ID)
			if n := sim.Node("web-1"); n.Presence != api.Online || n.Status != api.StatusActive {
				t.Errorf("%s: node is %s and %s after recovery, want active and online", f.name, n.Status, n.Presence)
			}
			select {
			case <-running.Done:
				t.Fatalf("%s: agent exited: %v", f.name, running.Stop())
			default:
			}
		}
		simfleet.Must(sim.Fleet, api.RevokeNode, api.RevokeNodeRequest{Node: "web-1"})
		time.Sleep(time.Minute)
		if s, err := agent.ReadStatus(cfg); err != nil || s.Agent != "revoked" {
			t.Errorf("ReadStatus() after a genuine revocation = %+v, %v, want revoked", s, err)
		}
	})
}

// A TLS-intercepting proxy can neither steal the join token nor make the agent
// join another fleet.
func TestSignedJoinRejectsForgedResponses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sim := newInterceptedFleet(t)
		swapped := faultnet.RewriteBody(func(document []byte) []byte {
			key := regexp.MustCompile(`(sealing_keys\\":\[\\")[^\\]*`)
			return key.ReplaceAll(document, []byte("${1}"+"CQAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA="))
		})
		modifiedStatus := faultnet.RewriteBody(func(body []byte) []byte {
			return bytes.Replace(body, []byte(`"status":"active"`), []byte(`"status":"awaiting_approval"`), 1)
		})
		replayed := faultnet.ReplayFirst()
		if err := sim.joinWithFault(api.Join, replayed); err != nil {
			t.Fatal(err)
		}
		for _, f := range []forgery{
			{name: "replaced sealing key", endpoint: api.GetTrust, handler: swapped},
			{name: "forged trust error", endpoint: api.GetTrust, handler: faultnet.ForgeError(api.NodeRevoked)},
			{name: "forged token_used", endpoint: api.Join, handler: faultnet.ForgeError(api.TokenUsed)},
			{name: "forged upgrade_required", endpoint: api.Join, handler: faultnet.ForgeError(api.UpgradeRequired)},
			{name: "modified node status", endpoint: api.Join, handler: modifiedStatus},
			{name: "replayed join response", endpoint: api.Join, handler: replayed},
		} {
			if err := sim.joinWithFault(f.endpoint, f.handler); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("%s: Join() = %v, want it to retry until the deadline", f.name, err)
			}
		}
	})
}

// joinWithFault tries to join for a minute with handler injected and returns
// the result. It also verifies that the same token works once the fault is
// removed.
func (sim *interceptedFleet) joinWithFault(endpoint api.AnyEndpoint, handler faultnet.Handler) error {
	sim.T.Helper()
	cfg, faults := sim.agentConfig(), sim.proxy.Faults
	cfg.WrapTransport = nil
	token := simfleet.Must(sim.Fleet, api.CreateJoinToken, api.CreateJoinTokenRequest{
		AllowMachineReuse: true, AutoApprove: true, AllowSigned: true,
	})
	opts := agent.JoinOptions{URL: token.URL, Token: token.Token, Pin: token.CASHA256}
	faults.Inject(endpoint, handler)
	ctx, cancel := context.WithTimeout(sim.T.Context(), time.Minute)
	defer cancel()
	_, firstErr := agent.Join(ctx, cfg, opts)
	faults.Reset()
	if joined, err := agent.Join(sim.T.Context(), cfg, opts); err != nil || joined.NodeID != token.NodeID {
		sim.T.Errorf("Join() without the fault = %+v, %v, want success", joined, err)
	}
	return firstErr
}
