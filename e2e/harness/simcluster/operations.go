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
func (sc *Cluster) InjectFaults(cfg agent.Config) (agent.Config, *faultnet.Injector) {
	faults := faultnet.New()
	sc.T.Cleanup(faults.Close)
	cfg.WrapTransport = func(next http.RoundTripper) http.RoundTripper { return faults.Wrap(sc.Contract.Wrap(next)) }
	return cfg, faults
}

// SendCommand queues a command that needs nothing on the node to be acked, and to end.
func (sc *Cluster) SendCommand(node string) api.SendCommandResponse {
	sc.T.Helper()
	return Must(sc, api.SendCommand, api.SendCommandRequest{
		Node: node, Kind: "stop", Payload: []byte(`{"app_id": "app_1", "app": "web"}`), ExpiresInS: 3600,
	})
}

func (sc *Cluster) Command(id string) api.CommandStatus {
	sc.T.Helper()
	return Must(sc, api.GetCommand, api.CommandRequest{ID: id})
}

func (sc *Cluster) SetSettings(node string, s api.Settings) {
	sc.T.Helper()
	Must(sc, api.PutNodeSettings, api.PutNodeSettingsRequest{Node: node, Settings: s})
}

func (sc *Cluster) SetSecret(name, value string, nodes ...string) {
	sc.T.Helper()
	Must(sc, api.SetSecret, api.SetSecretRequest{
		Secret: name, Values: map[string]string{"VALUE": value}, NodeSelector: &api.NodeSelector{Nodes: nodes},
	})
}

// Deploy deploys an image of an app.
func (sc *Cluster) Deploy(app, image string) api.Deployment {
	sc.T.Helper()
	Must(sc, api.PutApp, api.PutAppRequest{App: app, AppSpec: api.AppSpec{Image: image}, Placement: api.Placement{Node: "web-1"}})
	return Must(sc, api.DeployApp, api.ChangeAppRequest{App: app}).Items[0]
}

func (sc *Cluster) Backup() []byte {
	sc.T.Helper()
	var out bytes.Buffer
	if _, err := server.Backup(sc.T.Context(), server.Config{DataDir: sc.DataDir, Clock: sc.Now, Log: sc.Log}, &out, ""); err != nil {
		sc.T.Fatal(err)
	}
	return out.Bytes()
}

// Restore sets the server back to a backup, while it is down.
func (sc *Cluster) Restore(backup []byte) {
	sc.T.Helper()
	sc.StopServer()
	if _, err := server.Restore(sc.T.Context(), server.Config{DataDir: sc.DataDir, Clock: sc.Now, Log: sc.Log}, bytes.NewReader(backup), server.RestoreOptions{Replace: true}); err != nil {
		sc.T.Fatal(err)
	}
	sc.StartServer()
}
