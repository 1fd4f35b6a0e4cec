package conformance

import (
	"context"
	"crypto/ed25519"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/api/seal"
)

// This file checks the signed documents that a server sends to a node (secrets and SSH
// access), the secrets of deploy commands, and the handling of agent reports.

// createSecret creates a secret set with one value.
func (s *serverFixture) createSecret(ctx context.Context, selector api.NodeSelector) (name string, err error) {
	name = s.uniqueName()
	req := api.SetSecretRequest{Secret: name, Values: map[string]string{"ANSWER": "42"}, NodeSelector: &selector}
	if _, err = operatorCall(ctx, s, api.SetSecret, req); err != nil {
		return name, err
	}
	s.addCleanup(deleteFunc(s, api.DeleteSecret, api.DeleteSecretRequest{Secret: name, Force: true}))
	return name, nil
}

// openSecrets decrypts secret sets with n's key, checks that each holds the
// value that createSecret stored, and returns their names.
func (n *node) openSecrets(info seal.Info, sealed []byte) (names []string, err error) {
	data, err := seal.Open(seal.SealingKey(n.key), info, sealed)
	if err != nil {
		return nil, expected("data sealed to the node's encryption key", err)
	}
	var sets api.SecretSets
	if err := json.Unmarshal(data, &sets); err != nil {
		return nil, expected("secret sets in the sealed data", err)
	}
	for _, set := range sets.Sets {
		if !maps.Equal(set.Values, map[string]string{"ANSWER": "42"}) {
			return nil, expected("the values of "+set.Name, "different values")
		}
		names = append(names, set.Name)
	}
	return names, nil
}

func (s *serverFixture) checkNodeSecrets(ctx context.Context, n *node) error {
	name, err := s.createSecret(ctx, api.NodeSelector{Nodes: []string{n.id}})
	if err != nil {
		return err
	}
	fetchSets := func() ([]string, error) {
		e, err := client.Call(ctx, n.Client, api.GetSecrets, api.DocumentRequest{})
		if err != nil {
			return nil, fmt.Errorf("secrets: %w", err)
		}
		var doc api.SecretsDocument
		if err := n.openDocument(e, seal.TagSecrets, &doc); err != nil {
			return nil, err
		}
		return n.openSecrets(seal.DocumentInfo(seal.TagSecrets, n.id, e.Seq), doc.Sealed)
	}
	if sets, err := fetchSets(); err != nil || !slices.Contains(sets, name) {
		return expected("the secret set assigned to the node", fmt.Sprintf("%v, %s", sets, summarize(err)))
	}
	unassign := api.SetSecretRequest{Secret: name, NodeSelector: new(api.NodeSelector)}
	if _, err := operatorCall(ctx, s, api.SetSecret, unassign); err != nil {
		return err
	}
	if sets, err := fetchSets(); err != nil || slices.Contains(sets, name) {
		return expected("an unassigned secret set to be omitted", fmt.Sprintf("%v, %s", sets, summarize(err)))
	}
	keyless, err := s.joinWith(ctx, api.CreateJoinTokenRequest{AutoApprove: true},
		api.JoinRequest{EncryptionKey: []byte{}})
	if err != nil {
		return err
	}
	_, err = client.Call(ctx, keyless.Client, api.GetSecrets, api.DocumentRequest{})
	return expectCode("fetching secrets without an encryption key", err, api.NoEncryptionKey)
}

// serviceName is the name of the only service in the apps that rules create.
const serviceName = "web"

// createApp creates an app placed on n, without deploying it.
func (n *node) createApp(ctx context.Context, service api.Service) (api.App, error) {
	s := n.fixture
	app, err := operatorCall(ctx, s, api.PutApp, api.PutAppRequest{
		App: s.uniqueName(),
		AppDefinition: api.AppDefinition{
			Spec:      &api.AppSpec{Services: map[string]api.Service{serviceName: service}},
			Placement: api.Placement{Node: n.id},
		},
	})
	if err != nil {
		return app.App, err
	}
	s.addCleanup(func(ctx context.Context) error {
		removals, err := operatorCall(ctx, s, api.DeleteApp, api.DeleteAppRequest{App: app.Name})
		for _, c := range removals.Items {
			err = errors.Join(err, n.complete(ctx, c.ID))
		}
		return err
	})
	return app.App, nil
}

// complete fetches and acks a command, then reports success.
func (n *node) complete(ctx context.Context, id string) error {
	_, err := n.fetch(ctx, api.CommandsRequest{})
	if err == nil {
		err = n.ack(ctx, id)
	}
	if err == nil {
		_, err = n.postResult(ctx, id, api.Result{Status: api.OutcomeSucceeded})
	}
	return err
}

func (s *serverFixture) checkAppSecrets(ctx context.Context, n *node) error {
	name, err := s.createSecret(ctx, api.NodeSelector{})
	if err != nil {
		return err
	}
	service := imageService()
	service.Secrets = []string{name}
	app, err := n.createApp(ctx, service)
	if err != nil {
		return err
	}
	command, res, err := n.deploy(ctx, app)
	if err != nil {
		return err
	}
	sets, err := n.openSecrets(seal.CommandInfo(n.id, command.ID), res.Sealed)
	if err == nil && !slices.Equal(sets, []string{name}) {
		err = expected("the secret sets that the app uses", sets)
	}
	return err
}

// grantRequest builds an SSH grant on node for a throwaway key and a
// nonexistent user.
func grantRequest(key ed25519.PrivateKey, node string) api.CreateGrantRequest {
	const kind = "ssh-ed25519"
	public := key.Public().(ed25519.PublicKey)
	blob := append(binary.BigEndian.AppendUint32(nil, uint32(len(kind))), kind...)
	blob = append(binary.BigEndian.AppendUint32(blob, uint32(len(public))), public...)
	return api.CreateGrantRequest{
		User:         "conformance",
		Key:          kind + " " + base64.StdEncoding.EncodeToString(blob),
		NodeSelector: api.NodeSelector{Nodes: []string{node}},
		ExpiresInS:   600,
	}
}

func (s *serverFixture) checkAccessDocument(ctx context.Context, n *node) error {
	grant, err := operatorCall(ctx, s, api.CreateGrant, grantRequest(n.key, n.id))
	if err != nil {
		return err
	}
	revoke := api.RevokeGrantRequest{Grant: grant.ID}
	s.addCleanup(deleteFunc(s, api.RevokeGrant, revoke))
	hasKey := func() (bool, error) {
		e, err := client.Call(ctx, n.Client, api.GetAccess, api.DocumentRequest{})
		if err != nil {
			return false, fmt.Errorf("access: %w", err)
		}
		var doc api.AccessDocument
		err = n.openDocument(e, seal.TagAccess, &doc)
		return slices.ContainsFunc(doc.Keys, func(k api.AccessKey) bool {
			return k.GrantID == grant.ID && k.User == "conformance"
		}), err
	}
	if found, err := hasKey(); err != nil || !found {
		return errors.Join(err, expected("the granted key in the access document", "none"))
	}
	if _, err := operatorCall(ctx, s, api.RevokeGrant, revoke); err != nil {
		return err
	}
	if found, err := hasKey(); err != nil || found {
		return errors.Join(err, expected("no key for a revoked grant", "one"))
	}
	return nil
}

// checkReportIsAtomic checks that the server stores no part of a report that it rejects.
func (s *serverFixture) checkReportIsAtomic(ctx context.Context, n *node) error {
	other, err := s.join(ctx)
	if err != nil {
		return err
	}
	app, err := other.createApp(ctx, imageService())
	if err != nil {
		return err
	}
	if _, _, err := other.deploy(ctx, app); err != nil {
		return err
	}
	deployments, err := operatorCall(ctx, s, api.ListDeployments, api.ListDeploymentsRequest{App: app.Name})
	if err != nil || len(deployments.Items) != 1 {
		return expected("one deployment", fmt.Sprintf("%d, %v", len(deployments.Items), err))
	}
	report := api.Report{Events: []api.EventReport{{Kind: "conformance", Message: "a report", At: n.joined.ServerTime}}}
	foreign := report
	foreign.Deployments = []api.DeploymentReport{{DeploymentID: deployments.Items[0].ID, State: api.DeploymentRemoved}}
	_, err = client.Call(ctx, n.Client, api.PostReport, foreign)
	if err := expectCode("a report about another node's deployment", err, api.NotOwner); err != nil {
		return err
	}
	if _, err := client.Call(ctx, n.Client, api.PostReport, report); err != nil {
		return expected("the report to be accepted", err)
	}
	events, err := operatorCall(ctx, s, api.ListEvents, api.ListEventsRequest{Node: n.id})
	if err != nil {
		return err
	}
	events.Items = slices.DeleteFunc(events.Items, func(e api.Event) bool { return e.Kind != "agent_conformance" })
	if len(events.Items) != 1 {
		return expected("exactly one agent_conformance event, from the accepted report", len(events.Items))
	}
	return nil
}
