package simfleet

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
func (f *Fleet) InjectFaults(cfg agent.Config) (agent.Config, *faultnet.Injector) {
	faults := faultnet.New()
	f.T.Cleanup(faults.Close)
	cfg.WrapTransport = func(next http.RoundTripper) http.RoundTripper { return faults.Wrap(f.Contract.Wrap(next)) }
	return cfg, faults
}

// SendCommand queues a no-op command that succeeds without Docker.
func (f *Fleet) SendCommand(node string) api.SendCommandResponse {
	f.T.Helper()
	return Must(f, api.SendCommand, api.SendCommandRequest{
		Node: node, Kind: "stop", Payload: []byte(`{"app_id": "app_1", "app": "web"}`), ExpiresInS: 3600,
	})
}

// Command returns the status of a command.
func (f *Fleet) Command(id string) api.CommandStatus {
	f.T.Helper()
	return Must(f, api.GetCommand, api.CommandRequest{ID: id})
}

// SetSettings replaces a node's settings.
func (f *Fleet) SetSettings(node string, s api.Settings) {
	f.T.Helper()
	Must(f, api.PutNodeSettings, api.PutNodeSettingsRequest{Node: node, Settings: s})
}

// SetSecret stores a secret set with the single key VALUE and assigns it to
// nodes.
func (f *Fleet) SetSecret(name, value string, nodes ...string) {
	f.T.Helper()
	Must(f, api.SetSecret, api.SetSecretRequest{
		Secret: name, Values: map[string]string{"VALUE": value}, NodeSelector: &api.NodeSelector{Nodes: nodes},
	})
}

// Deploy queues a deployment of image to the node "web-1".
func (f *Fleet) Deploy(app, image string) api.Deployment {
	f.T.Helper()
	return f.DeployDefinition(app, api.AppDefinition{SingleService: api.SingleService{Image: image}})
}

// DeployDefinition is like [Fleet.Deploy] for any form of app definition.
func (f *Fleet) DeployDefinition(app string, definition api.AppDefinition) api.Deployment {
	f.T.Helper()
	definition.Node = "web-1"
	return Must(f, api.DeployApp, api.DeployAppRequest{App: app, AppDefinition: definition}).Items[0]
}

// Backup returns an unencrypted backup of the server.
func (f *Fleet) Backup() []byte {
	f.T.Helper()
	var out bytes.Buffer
	cfg := server.Config{DataDir: f.DataDir, Clock: f.Now, Log: f.Log}
	if _, err := server.Backup(f.T.Context(), cfg, &out, ""); err != nil {
		f.T.Fatal(err)
	}
	return out.Bytes()
}

// Restore stops the server, restores it from backup and starts it again.
func (f *Fleet) Restore(backup []byte) {
	f.T.Helper()
	f.StopServer()
	cfg := server.Config{DataDir: f.DataDir, Clock: f.Now, Log: f.Log}
	_, err := server.Restore(f.T.Context(), cfg, bytes.NewReader(backup), server.RestoreOptions{Replace: true})
	if err != nil {
		f.T.Fatal(err)
	}
	f.StartServer()
}

// CountEvents returns how many of the first 200 events have the given kind.
func (f *Fleet) CountEvents(kind string) (n int) {
	f.T.Helper()
	for _, k := range f.Events("") {
		if k == kind {
			n++
		}
	}
	return n
}
