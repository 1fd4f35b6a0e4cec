package sim

import (
	"encoding/json"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/memnet"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
)

func TestOfflineAlertSurvivesRestartAndRestore(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var available atomic.Bool
		titles, network := make(chan string, 100), memnet.New()
		webhook := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			var m struct{ Title string }
			if json.NewDecoder(r.Body).Decode(&m) != nil || !available.Load() {
				w.WriteHeader(http.StatusServiceUnavailable)
				return
			}
			titles <- m.Title
		})}
		go webhook.Serve(network)
		defer webhook.Close()
		expect := func(wait time.Duration, want ...string) {
			t.Helper()
			time.Sleep(wait)
			var got []string
			for len(titles) > 0 {
				got = append(got, <-titles)
			}
			if !slices.Equal(got, want) {
				t.Fatalf("notifications = %q, want %q", got, want)
			}
		}

		sim := simfleet.New(t)
		sim.Notify = &http.Transport{DialContext: network.Dial}
		sim.StartServer()
		simfleet.Must(sim, api.PutAlertChannel, api.PutAlertChannelRequest{Name: "ops", URL: "generic+http://hook"})
		// The agent measures the real disk, which may be full.
		simfleet.Must(sim, api.UpdateAlertRule,
			api.UpdateAlertRuleRequest{Kind: api.AlertDiskNearlyFull, Enabled: new(false)})
		cfg, _ := sim.Join("web-1", agent.Config{})
		running := sim.StartAgent(cfg)
		time.Sleep(time.Minute)
		running.Stop()
		time.Sleep(3 * time.Minute)
		c := simfleet.Must(sim, api.ListAlertChannels, api.ListAlertChannelsRequest{}).Items[0]
		if c.Pending != 1 || c.LastError != "the service returned HTTP 503 Service Unavailable" {
			t.Fatalf("channel = %+v, want one pending notification and a failed attempt", c)
		}
		backup := sim.Backup()

		sim.StopServer()
		available.Store(true)
		sim.StartServer()
		expect(4*time.Minute, "[Beckon] Node web-1 is offline")

		sim.Restore(backup) // contains the notification that has since been delivered
		expect(4 * time.Minute)

		sim.StartAgent(cfg)
		expect(2*time.Minute, "[Beckon] Resolved: Node web-1 is offline")

		sim.StopServer()
		time.Sleep(10 * time.Minute)
		sim.StartServer()
		expect(4 * time.Minute)
		for _, rule := range simfleet.Must(sim, api.ListAlertRules, api.ListAlertRulesRequest{}).Items {
			if want := rule.Kind != api.AlertDiskNearlyFull; rule.Enabled != want {
				t.Errorf("restored rule %s: enabled = %t, want %t", rule.Kind, rule.Enabled, want)
			}
		}
		alerts := simfleet.Must(sim, api.ListAlerts, api.ListAlertsRequest{}).Items
		if len(alerts) != 1 || alerts[0].State != api.AlertResolved {
			t.Errorf("alerts = %+v, want one that is resolved", alerts)
		}
	})
}
