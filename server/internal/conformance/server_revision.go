package conformance

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/api/seal"
)

// imageService returns a service whose image the server does not try to resolve.
func imageService() api.Service {
	return api.Service{Image: "conformance:1", PullPolicy: api.PullNever}
}

// startDeploy deploys app, then fetches the deploy command as node n and returns it.
func (n *node) startDeploy(ctx context.Context, app api.App) (c api.Command, err error) {
	if _, err := operatorCall(ctx, n.fixture, api.DeployApp, api.DeployAppRequest{App: app.Name}); err != nil {
		return c, err
	}
	items, err := n.fetch(ctx, api.CommandsRequest{})
	if err != nil || len(items) != 1 {
		return c, expected("one deploy command", fmt.Sprintf("%d, %s", len(items), summarize(err)))
	}
	err = json.Unmarshal([]byte(items[0].Data), &c)
	return c, err
}

// deploy deploys app and completes the deploy command as n.
func (n *node) deploy(ctx context.Context, app api.App) (c api.Command, res api.AckResponse, err error) {
	if c, err = n.startDeploy(ctx, app); err != nil {
		return c, res, err
	}
	res, err = client.Call(ctx, n.Client, api.Ack, api.AckRequest{ID: c.ID, Capabilities: api.Capabilities()})
	if err == nil {
		_, err = n.postResult(ctx, c.ID, api.Result{Status: api.OutcomeSucceeded})
	}
	return c, res, err
}

func (s *serverFixture) checkRequiredCapabilities(ctx context.Context, n *node) error {
	app, err := n.createApp(ctx, imageService())
	if err != nil {
		return err
	}
	c, err := n.startDeploy(ctx, app)
	if err != nil {
		return err
	}
	if !slices.Contains(c.Requires, api.CapabilityAppServices) {
		return expected("a deploy to require "+api.CapabilityAppServices, c.Requires)
	}
	_, err = client.Call(ctx, n.Client, api.Ack, api.AckRequest{ID: c.ID})
	if err := expectCode("an ack without the capability", err, api.CommandCanceled); err != nil {
		return err
	}
	// A hello is the heartbeat field with host details and capabilities.
	if _, err := n.heartbeat(ctx, api.HeartbeatRequest{Hello: &api.Hello{Hostname: "conformance"}}); err != nil {
		return err
	}
	_, err = n.startDeploy(ctx, app)
	return expectCode("a deploy after a hello without the capability", err, api.CapabilityMissing)
}

func (s *serverFixture) checkSealedRevision(ctx context.Context, n *node) error {
	return n.expectRevisionInAck(ctx, func(id string, res api.AckResponse) (secrets api.CommandSecrets, err error) {
		if res.Secrets != nil {
			return secrets, expected("only sealed data for a node with an encryption key", "unencrypted secrets")
		}
		data, err := seal.Open(seal.SealingKey(n.key), seal.CommandInfo(n.id, id), res.Sealed)
		if err != nil {
			return secrets, expected("data sealed to the node's encryption key", err)
		}
		err = json.Unmarshal(data, &secrets)
		return secrets, err
	})
}

func (s *serverFixture) checkRevisionWithoutKey(ctx context.Context) error {
	n, err := s.joinWith(ctx, api.CreateJoinTokenRequest{AutoApprove: true}, api.JoinRequest{EncryptionKey: []byte{}})
	if err != nil {
		return err
	}
	return n.expectRevisionInAck(ctx, func(_ string, res api.AckResponse) (api.CommandSecrets, error) {
		if res.Secrets == nil {
			return api.CommandSecrets{}, expected("the field secrets in the ack response", "none")
		}
		return *res.Secrets, nil
	})
}

// expectRevisionInAck deploys an app with a password, and checks that the
// password is in the ack response but not in the command. The open function
// extracts the secrets from that response.
func (n *node) expectRevisionInAck(
	ctx context.Context, open func(commandID string, res api.AckResponse) (api.CommandSecrets, error),
) error {
	service, password := imageService(), rand.Text()
	service.Env = map[string]string{"PASSWORD": password}
	app, err := n.createApp(ctx, service)
	if err != nil {
		return err
	}
	c, res, err := n.deploy(ctx, app)
	if err != nil {
		return err
	}
	payload, err := api.Deploy.Parse(c.Payload)
	if err != nil || strings.Contains(string(c.Payload), password) {
		return expected("a valid payload with a redacted spec", string(c.Payload))
	}
	secrets, err := open(c.ID, res)
	if err != nil {
		return err
	}
	spec, err := payload.OpenSpec(secrets)
	if err != nil {
		return expected("the revision that the command refers to", err)
	}
	if env := spec.Services[serviceName].Env; env["PASSWORD"] != password {
		return expected("the revision to include the environment", env)
	}
	return nil
}
