package sim

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/faultnet"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// finding returns the result of a check as "status: message".
func finding(d api.Diagnosis, check string) string {
	for _, f := range d.Findings {
		if f.Check == check {
			return string(f.Status) + ": " + f.Message
		}
	}
	return "not checked"
}

func TestRemoteDiagnosticsDetectNetworkFaults(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		cfg, _ := sim.Join("web-1", agent.Config{})
		cfg, faults := sim.InjectFaults(cfg)
		sim.StartAgent(cfg)
		for name, c := range map[string]struct {
			endpoint api.AnyEndpoint
			handler  faultnet.Handler
			want     map[string]string
		}{
			"no fault": {
				want: map[string]string{
					"tls":            "ok: TLS 1.3",
					"clock":          "ok",
					"protocol":       "ok: 1",
					"authentication": "ok",
					"stream":         "ok: first event",
					"long poll":      "ok: received a response delayed by 20s",
					"large requests": "ok: 1000 kB",
				},
			},
			"delayed stream": {
				api.ProbeStream, faultnet.DelayLastChunk,
				map[string]string{"authentication": "ok", "stream": "warning: ", "stream over HTTP/1.1": "warning: "},
			},
			"aborted stream": {
				api.ProbeStream, faultnet.AbortAfter(12 * time.Second),
				map[string]string{
					"stream": "warning: first event after", "long poll": "warning: a 20s long-poll test request failed",
				},
			},
			"block page": {
				api.GetTrust, faultnet.Respond(403, "text/html", "Blocked", "Server", "squid/5.7"),
				map[string]string{"server": "failure: ", "stream": "not checked"},
			},
			"body size limit": {
				api.PostDiagnosis, faultnet.Respond(413, "text/html", "Too large"),
				map[string]string{"large requests": "failure: even a 10 kB"},
			},
			"rejected certificate": {
				api.ProbeStream,
				faultnet.Respond(403, "application/problem+json",
					`{"code": "certificate_invalid", "status": 403, "detail": "unknown issuer"}`),
				map[string]string{"authentication": "failure: unknown issuer"},
			},
		} {
			if c.endpoint != nil {
				faults.Inject(c.endpoint, c.handler)
			}
			sent := simfleet.Must(sim, api.SendCommand, api.SendCommandRequest{
				Node: "web-1", Kind: api.Diagnostics.Name(), Payload: json.RawMessage(`{}`),
			})
			time.Sleep(3 * time.Minute)
			faults.Reset()
			if state := sim.Command(sent.ID).State; state != api.Succeeded {
				t.Errorf("%s: command state = %s, want succeeded", name, state)
			}
			stored := simfleet.Must(sim, api.GetDiagnosis, api.NodeRequest{Node: "web-1"})
			for check, want := range c.want {
				if got := finding(stored, check); !strings.HasPrefix(got, want) {
					t.Errorf("%s: check %s = %q, want prefix %q", name, check, got, want)
				}
			}
		}
	})
}

// Diagnose works alongside a running agent and uploads its findings. Before a
// join, it runs the checks that need no identity.
func TestLocalDiagnostics(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		cfg, _ := sim.Join("web-1", agent.Config{})
		sim.StartAgent(cfg)
		time.Sleep(time.Minute)
		local, err := agent.Diagnose(t.Context(), cfg, agent.DoctorOptions{StreamDuration: 30 * time.Second})
		if err != nil || !strings.HasPrefix(finding(local, "state directory"), "ok: node web-1") ||
			finding(local, "report") != "ok: uploaded to the server" {
			t.Errorf("Diagnose() = %+v, %v, want a valid state directory and an uploaded report", local, err)
		}
		stored := simfleet.Must(sim, api.GetDiagnosis, api.NodeRequest{Node: "web-1"})
		if len(stored.Findings) != len(local.Findings)-1 {
			t.Errorf("stored diagnosis = %+v, want every finding except the upload itself", stored)
		}
		sim.ExpectTransport("web-1", "afterward", "stream", "")
		unjoined := agent.Config{
			StateDir: cfg.StateDir + "-none", Dial: cfg.Dial, WrapTransport: cfg.WrapTransport, Log: sim.Log,
		}
		if _, err := agent.Diagnose(t.Context(), unjoined, agent.DoctorOptions{}); !errors.Is(err, api.Invalid) {
			t.Errorf("Diagnose() without an identity or URL = %v, want api.Invalid", err)
		}
		beforeJoin, err := agent.Diagnose(t.Context(), unjoined, agent.DoctorOptions{URL: "https://server"})
		if err != nil || !strings.HasPrefix(finding(beforeJoin, "tls"), "warning: TLS 1.3, issued by") ||
			!strings.HasPrefix(finding(beforeJoin, "authentication"), "warning: this machine has not joined") {
			t.Errorf("Diagnose() before joining = %+v, %v, want TLS and authentication warnings", beforeJoin, err)
		}
		wrongPin, err := agent.Diagnose(t.Context(), unjoined, agent.DoctorOptions{
			URL: "https://server", Pin: strings.Repeat("0", 64),
		})
		if err != nil || !strings.HasPrefix(finding(wrongPin, "tls"), "failure: server does not match the CA pin") {
			t.Errorf("Diagnose() with a wrong pin = %+v, %v, want a TLS failure", wrongPin, err)
		}
	})
}
