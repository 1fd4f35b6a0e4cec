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
	"github.com/beckon-fleet/beckon/e2e/harness/simcluster"
)

// finding is what a check has found, as "status: message".
func finding(d api.Diagnosis, check string) string {
	for _, f := range d.Findings {
		if f.Check == check {
			return string(f.Status) + ": " + f.Message
		}
	}
	return "not looked at"
}

// The doctor names what is done to an agent on its way, whoever asks for it.
func TestRemoteDiagnosticsDetectNetworkFaults(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, sc *simcluster.Cluster) {
		cfg, _ := sc.Join("web-1", agent.Config{})
		cfg, faults := sc.InjectFaults(cfg)
		sc.StartAgent(cfg)
		for name, c := range map[string]struct {
			endpoint api.AnyEndpoint
			handler  faultnet.Handler
			want     map[string]string
		}{
			"nothing":     {want: map[string]string{"tls": "ok: TLS 1.3", "clock": "ok", "protocol": "ok: 1", "authentication": "ok", "stream": "ok: the first event", "long poll": "ok: an answer may take 20s", "large requests": "ok: 1000 kB"}},
			"held back":   {api.ProbeStream, faultnet.DelayLastChunk, map[string]string{"authentication": "ok", "stream": "warning: ", "stream over HTTP/1.1": "warning: "}},
			"cut":         {api.ProbeStream, faultnet.AbortAfter(12 * time.Second), map[string]string{"stream": "warning: the first event came after", "long poll": "warning: an answer that takes 20s did not come"}},
			"a page":      {api.GetTrust, faultnet.Respond(403, "text/html", "Blocked", "Server", "squid/5.7"), map[string]string{"server": "failure: ", "stream": "not looked at"}},
			"small only":  {api.PostDiagnosis, faultnet.Respond(413, "text/html", "Too large"), map[string]string{"large requests": "failure: not even 10 kB"}},
			"not allowed": {api.ProbeStream, faultnet.Respond(403, "application/problem+json", `{"code": "certificate_invalid", "status": 403, "detail": "whose is it?"}`), map[string]string{"authentication": "failure: whose is it?"}},
		} {
			if c.endpoint != nil {
				faults.Inject(c.endpoint, c.handler)
			}
			sent := simcluster.Must(sc, api.SendCommand, api.SendCommandRequest{Node: "web-1", Kind: api.Diagnostics.Name(), Payload: json.RawMessage(`{}`)})
			time.Sleep(3 * time.Minute)
			faults.Reset()
			if state := sc.Command(sent.ID).State; state != api.Succeeded {
				t.Errorf("%s: the command is %s", name, state)
			}
			stored := simcluster.Must(sc, api.GetDiagnosis, api.NodeRequest{Node: "web-1"})
			for check, want := range c.want {
				if got := finding(stored, check); !strings.HasPrefix(got, want) {
					t.Errorf("%s: %s is %q, want %q", name, check, got, want)
				}
			}
		}
	})
}

// On the machine itself it runs beside the agent and leaves word; before a join it sees
// what there is to see.
func TestLocalDiagnostics(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, sc *simcluster.Cluster) {
		cfg, _ := sc.Join("web-1", agent.Config{})
		sc.StartAgent(cfg)
		time.Sleep(time.Minute)
		local, err := agent.Diagnose(t.Context(), cfg, agent.DoctorOptions{StreamDuration: 30 * time.Second})
		if err != nil || !strings.HasPrefix(finding(local, "state folder"), "ok: node web-1") || finding(local, "report") != "ok: the server has kept this" {
			t.Errorf("it found %+v, %v", local, err)
		}
		if stored := simcluster.Must(sc, api.GetDiagnosis, api.NodeRequest{Node: "web-1"}); len(stored.Findings) != len(local.Findings)-1 {
			t.Errorf("the server has %+v", stored)
		}
		sc.ExpectTransport("web-1", "afterwards", "stream", "")
		unjoined := agent.Config{StateDir: cfg.StateDir + "-none", Dial: cfg.Dial, WrapTransport: cfg.WrapTransport, Log: sc.Log}
		if _, err := agent.Diagnose(t.Context(), unjoined, agent.DoctorOptions{}); !errors.Is(err, api.Invalid) {
			t.Errorf("without a node and a URL: %v", err)
		}
		beforeJoin, err := agent.Diagnose(t.Context(), unjoined, agent.DoctorOptions{URL: "https://server"})
		if err != nil || !strings.HasPrefix(finding(beforeJoin, "tls"), "warning: TLS 1.3, issued by") || !strings.HasPrefix(finding(beforeJoin, "authentication"), "warning: this machine has not joined") {
			t.Errorf("before a join it found %+v, %v", beforeJoin, err)
		}
		wrongPin, err := agent.Diagnose(t.Context(), unjoined, agent.DoctorOptions{URL: "https://server", Pin: strings.Repeat("0", 64)})
		if err != nil || !strings.HasPrefix(finding(wrongPin, "tls"), "failure: this is not the pinned server") {
			t.Errorf("with another pin it found %+v, %v", wrongPin, err)
		}
	})
}
