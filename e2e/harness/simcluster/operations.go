package simcluster

import (
	"bytes"
	"net/http"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/faultnet"
	"github.com/beckon-fleet/beckon/server"
)

// InjectFaults puts a breakable way between the agent of a node and its server.
func (w *Cluster) InjectFaults(cfg agent.Config) (agent.Config, *faultnet.Injector) {
	way := faultnet.New()
	w.T.Cleanup(way.Close)
	cfg.WrapTransport = func(next http.RoundTripper) http.RoundTripper { return way.Wrap(w.Contract.Wrap(next)) }
	return cfg, way
}

// SendCommand queues a command that needs nothing on the node to be acked, and to end.
func (w *Cluster) SendCommand(node string) api.SendCommandResponse {
	w.T.Helper()
	return Must(w, api.SendCommand, api.SendCommandRequest{
		Node: node, Kind: "stop", Payload: []byte(`{"app_id": "app_1", "app": "web"}`), ExpiresInS: 3600,
	})
}

func (w *Cluster) Command(id string) api.CommandStatus {
	w.T.Helper()
	return Must(w, api.GetCommand, api.CommandRequest{ID: id})
}

func (w *Cluster) SetSettings(node string, s api.Settings) {
	w.T.Helper()
	Must(w, api.PutNodeSettings, api.PutNodeSettingsRequest{Node: node, Settings: s})
}

func (w *Cluster) SetSecret(name, value string, nodes ...string) {
	w.T.Helper()
	Must(w, api.SetSecret, api.SetSecretRequest{
		Secret: name, Values: map[string]string{"VALUE": value}, NodeSelector: &api.NodeSelector{Nodes: nodes},
	})
}

// Deploy deploys an image of an app.
func (w *Cluster) Deploy(app, image string) api.Deployment {
	w.T.Helper()
	Must(w, api.PutApp, api.PutAppRequest{App: app, AppSpec: api.AppSpec{Image: image}, Placement: api.Placement{Node: "web-1"}})
	return Must(w, api.DeployApp, api.ChangeAppRequest{App: app}).Items[0]
}

func (w *Cluster) Backup() []byte {
	w.T.Helper()
	var out bytes.Buffer
	if _, err := server.Backup(w.T.Context(), server.Config{DataDir: w.DataDir, Clock: w.Now, Log: w.Log}, &out, ""); err != nil {
		w.T.Fatal(err)
	}
	return out.Bytes()
}

// Restore sets the server back to a backup, while it is down.
func (w *Cluster) Restore(backup []byte) {
	w.T.Helper()
	w.StopServer()
	if _, err := server.Restore(w.T.Context(), server.Config{DataDir: w.DataDir, Clock: w.Now, Log: w.Log}, bytes.NewReader(backup), server.RestoreOptions{Replace: true}); err != nil {
		w.T.Fatal(err)
	}
	w.StartServer()
}
