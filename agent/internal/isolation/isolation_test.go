package isolation

import (
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/docker"
	"github.com/beckon-fleet/beckon/agent/internal/status"
)

var discard = slog.New(slog.DiscardHandler)

func TestUnsupportedAgentExplainsWhy(t *testing.T) {
	for want, cfg := range map[string]Config{
		"--no-databases":     {},
		"joined with tier 1": {Enabled: true, Tier: new(1)},
	} {
		cfg.Status, cfg.Log = status.NewTracker(nil, nil, discard), discard
		m := New(cfg)
		if err := m.Run(t.Context()); err != nil { // would panic if it used the engine
			t.Fatal(err)
		}
		if got := cfg.Status.Isolation().Error; !strings.Contains(got, want) {
			t.Errorf("status = %q, want %q", got, want)
		}
		if err := m.EnsureRules(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("EnsureRules() = %v, want %q", err, want)
		}
	}
}

func TestMissingIPTables(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	err := newFirewall("beckon", discard).ensure(t.Context())
	if err == nil || !strings.Contains(err.Error(), "install the iptables package") {
		t.Errorf("ensure() = %v, want advice to install iptables", err)
	}
}

func TestBridgeNames(t *testing.T) {
	m, other := &Manager{firewall: newFirewall("beckon", discard)}, newFirewall("beckon-2", discard)
	a := m.Network("db_a").DriverOpts[docker.BridgeNameOption]
	b := m.Network("db_b").DriverOpts[docker.BridgeNameOption]
	if a == b || len(a) > 15 {
		t.Errorf("names = %q and %q, want different valid interface names", a, b)
	}
	if !strings.HasPrefix(a, m.firewall.bridgePrefix) || strings.HasPrefix(a, other.bridgePrefix) {
		t.Errorf("%q must match the rules of its own agent only", a)
	}
}

func TestForwardingRulesOmitPerNetworkAndUnrelatedRules(t *testing.T) {
	base := []string{"-A FORWARD -j DOCKER-USER", "-A DOCKER-USER -j RETURN"}
	for rule, wantChange := range map[string]bool{
		"-A DOCKER-ISOLATION-STAGE-2 -o br-0123456789ab -j DROP": false,
		"-A FORWARD -i bk0000001234567 -j ACCEPT":                false,
		"-A DOCKER -d 172.17.0.2/32 -p tcp --dport 80 -j ACCEPT": false,
		"-A INPUT -s 192.0.2.1/32 -j DROP":                       false,
		"-A DOCKER-USER -j ACCEPT":                               true,
		"-A FORWARD -j ACCEPT":                                   true,
	} {
		changed := forwardingRules(append(base, rule), "bk000000") != forwardingRules(base, "bk000000")
		if changed != wantChange {
			t.Errorf("%s: changed = %v, want %v", rule, changed, wantChange)
		}
	}
}

// A failed self-check is retried with backoff. "a" and "b" stand for different hashes
// of the check's inputs: the engine's boot ID and the firewall rules.
func TestSelfCheckSchedule(t *testing.T) {
	now := time.Now()
	var r result
	for _, seconds := range []time.Duration{10, 20, 40, 80, 160, 320, 600, 600} {
		r = r.next("a", errors.New("failed"), now)
		if r.due("a", now.Add((seconds-1)*time.Second)) || !r.due("a", now.Add(seconds*time.Second)) {
			t.Fatalf("retry after %v, want %d s", r.interval, seconds)
		}
	}
	r = r.next("a", nil, now)
	if r.due("a", now.Add(23*time.Hour)) || !r.due("a", now.Add(24*time.Hour)) || !r.due("b", now) {
		t.Errorf("passing result %+v must last a day or until the inputs change", r)
	}
}

func TestStoredResultExpires(t *testing.T) {
	f, now := resultFile(filepath.Join(t.TempDir(), "result")), time.Now()
	if err := f.remove(); err != nil || !f.load().due("a", now) {
		t.Fatalf("without a file: remove() = %v, load() = %+v", err, f.load())
	}
	if err := f.save("a"); err != nil || f.load().due("a", now) || !f.load().due("b", now) {
		t.Fatalf("save() = %v, load() = %+v", err, f.load())
	}
	if err := os.Chtimes(string(f), now, now.Add(-25*time.Hour)); err != nil || !f.load().due("a", now) {
		t.Errorf("old result %+v is not due (error: %v)", f.load(), err)
	}
}

func TestDial(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if !Dial(t.Context(), time.Minute, listener.Addr().String()) {
		t.Error("Dial() = false for an open port")
	}
	listener.Close()
	if Dial(t.Context(), 50*time.Millisecond, listener.Addr().String()) {
		t.Error("Dial() = true for a closed port")
	}
}

// Database networks and firewall rules outlive the agent. With other names or
// settings, a new version would neither protect the existing networks nor replace the
// old rules.
func TestNamesAndNetworkSettingsAreStable(t *testing.T) {
	m := &Manager{firewall: newFirewall("beckon", discard)}
	network, err := json.Marshal(m.Network("db_1"))
	if err != nil {
		t.Fatal(err)
	}
	got := strings.Join([]string{table, m.firewall.chain, m.firewall.bridgePrefix, string(network)}, " ")
	const want = `mangle BECKON-ce5731 bkce5731 ` +
		`{"driver_opts":{"com.docker.network.bridge.name":"bkce5731562e35b"},"internal":true}`
	if got != want {
		t.Errorf("table, chain, bridge prefix and network = %s, want %s", got, want)
	}
}
