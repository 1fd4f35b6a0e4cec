package sim

import (
	"bytes"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/faultnet"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
)

// An agent whose heartbeats are rejected with upgrade_required polls for its upgrade
// document, the signed message that names the version to install. The agent must reject
// a document that was replayed or modified.
func TestAgentRejectsForgedUpgradeDocuments(t *testing.T) {
	t.Parallel()
	for name, handler := range map[string]faultnet.Handler{
		"replayed": faultnet.ReplayFirst(),
		"modified": faultnet.RewriteBody(func(envelope []byte) []byte {
			return bytes.Replace(envelope, []byte(`"data":"{`),
				[]byte(`"data":"{\"desired\":{\"id\":\"forged\",\"version\":\"6.6.6\"},`), 1)
		}),
	} {
		t.Run(name, func(t *testing.T) {
			simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
				cfg, _ := sim.Join("web-1", agent.Config{})
				faults := faultnet.New()
				defer faults.Close()
				cfg.WrapTransport = faults.Wrap
				faults.Inject(api.Heartbeat, faultnet.ForgeError(api.UpgradeRequired))
				faults.Inject(api.GetUpgrade, handler)
				sim.StartAgent(cfg)
				time.Sleep(2 * time.Minute)
				if sim.CountEvents("agent_upgrade_refused") == 0 {
					t.Errorf("events = %v, want agent_upgrade_refused", sim.Events(""))
				}
				if s, err := agent.ReadStatus(cfg); err != nil || s.Upgrade != nil || s.UpgradesDisabled == "" {
					t.Errorf("ReadStatus() = %+v, %v, want no request and, without a launcher, upgrades disabled", s, err)
				}
			})
		})
	}
}
