package simcluster

import (
	"bytes"
	"net/http"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/faultnet"
	"github.com/beckon-fleet/beckon/server"
)

// InjectFaults returns a copy of cfg whose requests pass through a new fault
// injector.
func (sc *Cluster) InjectFaults(cfg agent.Config) (agent.Config, *faultnet.Injector) {
	faults := faultnet.New()
	sc.T.Cleanup(faults.Close)
	cfg.WrapTransport = func(next http.RoundTripper) http.RoundTripper { return faults.Wrap(sc.Contract.Wrap(next)) }
	return cfg, faults
}

// SendCommand queues a no-op command that succeeds without Docker.
func (sc *Cluster) SendCommand(node string) api.SendCommandResponse {
	sc.T.Helper()
	return Must(sc, api.SendCommand, api.SendCommandRequest{
		Node: node, Kind: "stop", Payload: []byte(`{"app_id": "app_1", "app": "web"}`), ExpiresInS: 3600,
	})
}

// Command returns the status of a command.
func (sc *Cluster) Command(id string) api.CommandStatus {
	sc.T.Helper()
	return Must(sc, api.GetCommand, api.CommandRequest{ID: id})
}

// SetSettings replaces a node's settings.
func (sc *Cluster) SetSettings(node string, s api.Settings) {
	sc.T.Helper()
	Must(sc, api.PutNodeSettings, api.PutNodeSettingsRequest{Node: node, Settings: s})
}

// SetSecret stores a secret set with the single key VALUE and assigns it to
// nodes.
func (sc *Cluster) SetSecret(name, value string, nodes ...string) {
	sc.T.Helper()
	Must(sc, api.SetSecret, api.SetSecretRequest{
		Secret: name, Values: map[string]string{"VALUE": value}, NodeSelector: &api.NodeSelector{Nodes: nodes},
	})
}

// Deploy queues a deployment of image to the node "web-1".
func (sc *Cluster) Deploy(app, image string) api.Deployment {
	sc.T.Helper()
	return sc.DeployDefinition(app, api.AppDefinition{SingleService: api.SingleService{Image: image}})
}

// DeployDefinition is like [Cluster.Deploy] for any form of app definition.
func (sc *Cluster) DeployDefinition(app string, definition api.AppDefinition) api.Deployment {
	sc.T.Helper()
	definition.Node = "web-1"
	return Must(sc, api.DeployApp, api.DeployAppRequest{App: app, AppDefinition: definition}).Items[0]
}

// Backup returns an unencrypted backup of the server.
func (sc *Cluster) Backup() []byte {
	sc.T.Helper()
	var out bytes.Buffer
	cfg := server.Config{DataDir: sc.DataDir, Clock: sc.Now, Log: sc.Log}
	if _, err := server.Backup(sc.T.Context(), cfg, &out, ""); err != nil {
		sc.T.Fatal(err)
	}
	return out.Bytes()
}

// Restore stops the server, restores it from backup and starts it again.
func (sc *Cluster) Restore(backup []byte) {
	sc.T.Helper()
	sc.StopServer()
	cfg := server.Config{DataDir: sc.DataDir, Clock: sc.Now, Log: sc.Log}
	_, err := server.Restore(sc.T.Context(), cfg, bytes.NewReader(backup), server.RestoreOptions{Replace: true})
	if err != nil {
		sc.T.Fatal(err)
	}
	sc.StartServer()
}

// CountEvents returns how many of the first 200 events have the given kind.
func (sc *Cluster) CountEvents(kind string) (n int) {
	sc.T.Helper()
	for _, k := range sc.Events("") {
		if k == kind {
			n++
		}
	}
	return n
}
