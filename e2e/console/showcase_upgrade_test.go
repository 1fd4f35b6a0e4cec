package console

import (
	"net/http"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/e2e/harness/releasetest"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
)

func (s *showcase) addRelease(version string) {
	c := client.New(
		"http://server", &http.Transport{DialContext: s.DialOperatorAPI, DisableKeepAlives: true},
		http.Header{"Authorization": {"Bearer " + s.Token}})
	for _, arch := range []string{"amd64", "arm64"} {
		binary := append(releasetest.Binary(version, arch), make([]byte, 2<<20)...)
		_, err := client.Put[api.AddAgentBinaryResponse](
			s.T.Context(), c, api.AddAgentBinary, api.AddAgentBinaryRequest{}, binary)
		if err != nil {
			s.T.Fatalf("add release %s: %v", version, err)
		}
	}
}

// upgradeAgents upgrades the agents of the nodes with role=web. It then starts an
// upgrade of the nodes with role=store, which pauses because one node rolls back. It
// takes 10 minutes on the fake clock.
func (s *showcase) upgradeAgents() {
	const version = "1.4.0"
	defer func(end time.Time) { time.Sleep(time.Until(end)) }(time.Now().Add(10 * time.Minute))
	start := func(role string) string {
		return simfleet.Must(s.Fleet, api.UpgradeAgents, api.UpgradeAgentsRequest{
			Version: version, NodeSelector: api.NodeSelector{Labels: api.Labels{"role": role}},
		}).Rollout.ID
	}
	s.addRelease(agentVersion)
	time.Sleep(time.Minute)
	s.addRelease(version)
	start("web")
	for _, name := range []string{"web-1", "web-2", "web-3"} {
		s.machines[name].upgrades.Next(s.T).Succeed()
	}
	time.Sleep(time.Minute)
	s.upgradeID = start("store")
	s.machines["store-austin"].upgrades.Next(s.T).Succeed()
	s.machines["store-berlin"].upgrades.Next(s.T).Report(api.UpgradeRolledBack,
		"version 1.4.0 did not connect within 5m0s: proxy responded with 407 Proxy Authentication Required")
}
