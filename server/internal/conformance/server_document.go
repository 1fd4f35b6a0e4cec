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

// secret makes a secret set with one value.
func (s *site) secret(ctx context.Context, places api.NodeSelector) (name string, err error) {
	name = s.next()
	req := api.SetSecretRequest{Secret: name, Values: map[string]string{"ANSWER": "42"}, NodeSelector: &places}
	if _, err = operate(ctx, s, api.SetSecret, req); err != nil {
		return name, err
	}
	s.later(remove(s, api.DeleteSecret, api.DeleteSecretRequest{Secret: name, Force: true}))
	return name, nil
}

// open opens what was sealed to n, and wants the value of secret in it.
func (n *node) open(info seal.Info, sealed []byte) (names []string, err error) {
	text, err := seal.Open(seal.SealingKey(n.key), info, sealed)
	if err != nil {
		return nil, expected("a seal for the node's encryption key", err)
	}
	var sets api.SecretSets
	if err := json.Unmarshal(text, &sets); err != nil {
		return nil, expected("sets in the seal", err)
	}
	for _, set := range sets.Sets {
		if !maps.Equal(set.Values, map[string]string{"ANSWER": "42"}) {
			return nil, expected("the values of "+set.Name, "others")
		}
		names = append(names, set.Name)
	}
	return names, nil
}

func (s *site) sealsSecrets(ctx context.Context, n *node) error {
	name, err := s.secret(ctx, api.NodeSelector{Nodes: []string{n.id}})
	if err != nil {
		return err
	}
	given := func() ([]string, error) {
		e, err := client.Call(ctx, n.Client, api.GetSecrets, api.DocumentRequest{})
		if err != nil {
			return nil, fmt.Errorf("secrets: %w", err)
		}
		var doc api.SecretsDocument
		if err := n.read(e, seal.TagSecrets, &doc); err != nil {
			return nil, err
		}
		return n.open(seal.DocumentInfo(seal.TagSecrets, n.id, e.Seq), doc.Sealed)
	}
	if sets, err := given(); err != nil || !slices.Contains(sets, name) {
		return expected("the set that the node may have", fmt.Sprintf("%v, %s", sets, told(err)))
	}
	if _, err := operate(ctx, s, api.SetSecret, api.SetSecretRequest{Secret: name, NodeSelector: new(api.NodeSelector)}); err != nil {
		return err
	}
	if sets, err := given(); err != nil || slices.Contains(sets, name) {
		return expected("no set that was taken away", fmt.Sprintf("%v, %s", sets, told(err)))
	}
	keyless, err := s.joinAs(ctx, api.CreateJoinTokenRequest{AutoApprove: true}, api.JoinRequest{EncryptionKey: []byte{}})
	if err != nil {
		return err
	}
	_, err = client.Call(ctx, keyless.Client, api.GetSecrets, api.DocumentRequest{})
	return refused("the secrets of a node without an encryption key", err, api.CannotSeal)
}

// app makes an app on n, without an instance.
func (n *node) app(ctx context.Context, spec api.AppSpec) (api.App, error) {
	s := n.site
	app, err := operate(ctx, s, api.PutApp, api.PutAppRequest{App: s.next(), AppSpec: spec, Placement: api.Placement{Node: n.id}})
	if err != nil {
		return app.App, err
	}
	s.later(func(ctx context.Context) error {
		removes, err := operate(ctx, s, api.DeleteApp, api.ChangeAppRequest{App: app.Name})
		for _, c := range removes.Items {
			err = errors.Join(err, n.obey(ctx, c.ID))
		}
		return err
	})
	return app.App, nil
}

// obey says that a command has worked, as far as n is concerned.
func (n *node) obey(ctx context.Context, id string) error {
	_, err := n.fetch(ctx, api.CommandsRequest{})
	if err == nil {
		err = n.ack(ctx, id)
	}
	if err == nil {
		_, err = n.result(ctx, id, api.Result{Status: api.OutcomeSucceeded})
	}
	return err
}

// deploy has n get the command to deploy an app, ack it, and say that it has worked.
func (n *node) deploy(ctx context.Context, app api.App) (command string, res api.AckResponse, err error) {
	made, err := operate(ctx, n.site, api.DeployApp, api.ChangeAppRequest{App: app.Name})
	if err != nil {
		return "", res, err
	}
	if len(made.Items) != 1 {
		return "", res, expected("one deployment", len(made.Items))
	}
	command = made.Items[0].CommandID
	if _, err = n.fetch(ctx, api.CommandsRequest{}); err != nil {
		return command, res, err
	}
	if res, err = client.Call(ctx, n.Client, api.Ack, api.AckRequest{ID: command}); err == nil {
		_, err = n.result(ctx, command, api.Result{Status: api.OutcomeSucceeded})
	}
	return command, res, err
}

func (s *site) sealsSecretsOfApps(ctx context.Context, n *node) error {
	name, err := s.secret(ctx, api.NodeSelector{})
	if err != nil {
		return err
	}
	app, err := n.app(ctx, api.AppSpec{Image: "conformance:1", Secrets: []string{name}})
	if err != nil {
		return err
	}
	command, res, err := n.deploy(ctx, app)
	if err != nil {
		return err
	}
	sets, err := n.open(seal.CommandInfo(n.id, command), res.Sealed)
	if err == nil && !slices.Equal(sets, []string{name}) {
		err = expected("the sets that the app takes", sets)
	}
	return err
}

// grant lets a key that nobody uses log in to a node, as nobody who is there.
func grant(key ed25519.PrivateKey, node string) api.CreateGrantRequest {
	const kind = "ssh-ed25519"
	public := key.Public().(ed25519.PublicKey)
	blob := append(binary.BigEndian.AppendUint32(nil, uint32(len(kind))), kind...)
	blob = append(binary.BigEndian.AppendUint32(blob, uint32(len(public))), public...)
	return api.CreateGrantRequest{
		User: "conformance", Key: kind + " " + base64.StdEncoding.EncodeToString(blob), NodeSelector: api.NodeSelector{Nodes: []string{node}}, ExpiresInS: 600,
	}
}

func (s *site) tellsAccess(ctx context.Context, n *node) error {
	grant, err := operate(ctx, s, api.CreateGrant, grant(n.key, n.id))
	if err != nil {
		return err
	}
	revoke := api.RevokeGrantRequest{Grant: grant.ID}
	s.later(remove(s, api.RevokeGrant, revoke))
	told := func() (bool, error) {
		e, err := client.Call(ctx, n.Client, api.GetAccess, api.DocumentRequest{})
		if err != nil {
			return false, fmt.Errorf("access: %w", err)
		}
		var doc api.AccessDocument
		err = n.read(e, seal.TagAccess, &doc)
		return slices.ContainsFunc(doc.Keys, func(k api.AccessKey) bool { return k.GrantID == grant.ID && k.User == "conformance" }), err
	}
	if there, err := told(); err != nil || !there {
		return errors.Join(err, expected("the key of a grant", "none"))
	}
	if _, err := operate(ctx, s, api.RevokeGrant, revoke); err != nil {
		return err
	}
	if there, err := told(); err != nil || there {
		return errors.Join(err, expected("no key of a grant that was revoked", "one"))
	}
	return nil
}

func (s *site) takesReports(ctx context.Context, n *node) error {
	other, err := s.join(ctx)
	if err != nil {
		return err
	}
	app, err := other.app(ctx, api.AppSpec{Image: "conformance:1"})
	if err != nil {
		return err
	}
	if _, _, err := other.deploy(ctx, app); err != nil {
		return err
	}
	theirs, err := operate(ctx, s, api.ListDeployments, api.ListDeploymentsRequest{App: app.Name})
	if err != nil || len(theirs.Items) != 1 {
		return expected("one deployment", fmt.Sprintf("%d, %v", len(theirs.Items), err))
	}
	report := api.Report{Events: []api.EventReport{{Kind: "conformance", Message: "a report", At: n.joined.ServerTime}}}
	foreign := report
	foreign.Deployments = []api.DeploymentReport{{DeploymentID: theirs.Items[0].ID, State: api.DeploymentRemoved}}
	_, err = client.Call(ctx, n.Client, api.PostReport, foreign)
	if err := refused("a report of another node's deployment", err, api.NotOwner); err != nil {
		return err
	}
	if _, err := client.Call(ctx, n.Client, api.PostReport, report); err != nil {
		return expected("a report to be taken", err)
	}
	events, err := operate(ctx, s, api.ListEvents, api.ListEventsRequest{Node: n.id})
	if err != nil {
		return err
	}
	events.Items = slices.DeleteFunc(events.Items, func(e api.Event) bool { return e.Kind != "agent_conformance" })
	if len(events.Items) != 1 {
		return expected("one event agent_conformance, of the report that was taken", len(events.Items))
	}
	return nil
}
