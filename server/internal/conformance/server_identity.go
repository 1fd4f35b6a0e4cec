package conformance

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/api/seal"
)

func (s *site) provesTrust(ctx context.Context, n *node) error {
	for who, way := range map[string]*client.Client{"": s.dial(n.pin, nil, described()), n.id: n.Client} {
		nonce := rand.Text()
		e, err := client.Call(ctx, way, api.GetTrust, api.TrustRequest{Nonce: nonce})
		if err != nil {
			return err
		}
		_, doc, err := seal.OpenTrust(e, who, seal.Pin(n.pin))
		if err != nil {
			return expected(fmt.Sprintf("a trust document that is signed for %q and proves itself by the pin", who), err)
		}
		if doc.Nonce != nonce || doc.ServerTime.IsZero() || doc.Generation < 1 {
			return expected("its nonce, server_time and generation", api.Truncate(e.Data, 300))
		}
	}
	return nil
}

func (s *site) joins(ctx context.Context, n *node) error {
	c, err := seal.ParseCertificate(n.joined.Certificate)
	if err != nil {
		return expected("one certificate in PEM", err)
	}
	if !n.key.Public().(ed25519.PublicKey).Equal(c.PublicKey) || c.Subject.CommonName != n.id {
		return expected("a certificate for the key of the request, with the node's id as its CN", c.Subject.CommonName)
	}
	if life := c.NotAfter.Sub(n.joined.ServerTime); life.Round(time.Minute) != api.CertificateTTL {
		return expected("a certificate for 24 hours", life)
	}
	if n.joined.Status != api.StatusActive || n.joined.NextHeartbeatS < 1 || n.joined.Name == "" {
		return expected("status active, a name and next_heartbeat_s", fmt.Sprintf("%q, %q, %d", n.joined.Status, n.joined.Name, n.joined.NextHeartbeatS))
	}
	_, err = n.beat(ctx, capacity)
	return err
}

func (s *site) repeatsJoins(ctx context.Context) error {
	t, err := s.token(ctx, api.CreateJoinTokenRequest{AutoApprove: true})
	if err != nil {
		return err
	}
	way := s.dial(t.CASHA256, nil, described())
	_, csr, err := newKey()
	if err != nil {
		return err
	}
	first, err := client.Call(ctx, way, api.Join, api.JoinRequest{Token: t.Token, CSR: csr})
	if err != nil {
		return err
	}
	again, err := client.Call(ctx, way, api.Join, api.JoinRequest{Token: t.Token, CSR: csr})
	if err != nil || again.NodeID != first.NodeID {
		return expected("the repeat of a join to be the same node", fmt.Sprintf("%q, %s", again.NodeID, told(err)))
	}
	if _, csr, err = newKey(); err != nil {
		return err
	}
	_, err = client.Call(ctx, way, api.Join, api.JoinRequest{Token: t.Token, CSR: csr})
	return refused("another key with a used token", err, api.TokenUsed)
}

func (s *site) sparesTokens(ctx context.Context) error {
	t, err := s.token(ctx, api.CreateJoinTokenRequest{AutoApprove: true})
	if err != nil {
		return err
	}
	way := s.dial(t.CASHA256, nil, described())
	_, csr, err := newKey()
	if err != nil {
		return err
	}
	for _, c := range []struct {
		what string
		req  api.JoinRequest
		code api.Code
	}{
		{"a join without a request for a certificate", api.JoinRequest{Token: t.Token}, api.Invalid},
		{"a request for a certificate that is none", api.JoinRequest{Token: t.Token, CSR: "no request"}, api.CSRInvalid},
		{"a token that nobody made", api.JoinRequest{Token: "bkn_join_" + strings.Repeat("a", 52), CSR: csr}, api.TokenInvalid},
	} {
		_, err := client.Call(ctx, way, api.Join, c.req)
		if err := refused(c.what, err, c.code); err != nil {
			return err
		}
	}
	if _, err := client.Call(ctx, way, api.Join, api.JoinRequest{Token: t.Token, CSR: csr}); err != nil {
		return expected("the token to be as good as before", told(err))
	}
	return nil
}

func (s *site) knowsMachines(ctx context.Context) error {
	sum := sha256.Sum256([]byte(rand.Text()))
	machine := api.JoinRequest{MachineID: hex.EncodeToString(sum[:])}
	if _, err := s.joinAs(ctx, api.CreateJoinTokenRequest{AutoApprove: true}, machine); err != nil {
		return err
	}
	_, err := s.joinAs(ctx, api.CreateJoinTokenRequest{AutoApprove: true}, machine)
	if err := refused("a second join of a machine", err, api.MachineEnrolled); err != nil {
		return err
	}
	if _, err = s.joinAs(ctx, api.CreateJoinTokenRequest{AutoApprove: true, AllowMachineReuse: true}, machine); err != nil {
		return expected("a token with allow_machine_reuse to let it in", told(err))
	}
	return nil
}

func (s *site) renews(ctx context.Context, n *node) error {
	old := n.Client
	key, csr, err := newKey()
	if err != nil {
		return err
	}
	res, err := client.Call(ctx, old, api.Renew, api.RenewRequest{CSR: csr, EncryptionKey: seal.SealingKey(key).PublicKey().Bytes(), CASHA256: n.pin})
	if err != nil {
		return fmt.Errorf("renew: %w", err)
	}
	if err := n.show(res.Certificate, key); err != nil {
		return err
	}
	for which, way := range map[string]*client.Client{"new": n.Client, "old": old} {
		if _, err := client.Call(ctx, way, api.Heartbeat, capacity); err != nil {
			return expected("the "+which+" certificate to be good", told(err))
		}
	}
	return nil
}

func (s *site) revokes(ctx context.Context, n *node) error {
	have, err := client.Call(ctx, n.Client, api.GetCursors, api.CursorsRequest{})
	if err != nil {
		return err
	}
	waits := make(chan error, 1)
	go func() {
		_, err := client.Call(ctx, n.Client, api.GetCursors, api.CursorsRequest{WaitS: int(api.MaxWait), IfNoneMatch: have.ETag()})
		waits <- err
	}()
	if _, err := operate(ctx, s, api.RevokeNode, api.RevokeNodeRequest{Node: n.id}); err != nil {
		return err
	}
	_, err = n.beat(ctx, capacity)
	if err := refused("a heartbeat of a revoked node", err, api.NodeRevoked); err != nil {
		return err
	}
	if problem := api.AsError(err); problem.Action != api.ActionStop {
		return expected("then: stop with node_revoked", fmt.Sprintf("%q", problem.Action))
	}
	if err := seal.VerifyRevoked(err, n.id, n.trust.Keys); err != nil {
		return expected("the same as a signed envelope in revoked", err)
	}
	return refused("a poll that waits while its node is revoked", <-waits, api.NodeRevoked)
}

func (s *site) letsLeave(ctx context.Context, n *node) error {
	res, err := client.Call(ctx, n.Client, api.Leave, api.LeaveRequest{})
	if err != nil || res.Status != api.StatusLeft {
		return expected("a leave to be answered with status left", fmt.Sprintf("%q, %s", res.Status, told(err)))
	}
	_, err = client.Call(ctx, n.Client, api.Leave, api.LeaveRequest{})
	return refused("the repeat of a leave", err, api.NodeRevoked)
}

func (s *site) holdsNodes(ctx context.Context, n *node) error {
	if _, err := n.beat(ctx, capacity); err != nil {
		return err
	}
	_, err := client.Call(ctx, n.as("e2.1.r2"), api.Heartbeat, capacity)
	if err := refused("a process with another journal, beside one that speaks", err, api.Unavailable); err != nil {
		return err
	}
	if api.AsError(err).RetryAfter == 0 {
		return expected("Retry-After with a 503", "none")
	}
	if _, err := client.Call(ctx, n.as("e1.2.r3"), api.Heartbeat, capacity); err != nil {
		return expected("a later start on the same journal to take the node over", told(err))
	}
	return nil
}

func (s *site) approves(ctx context.Context) error {
	t, err := s.token(ctx, api.CreateJoinTokenRequest{})
	if err != nil {
		return err
	}
	way, n, code := s.dial(t.CASHA256, nil, described()), &node{site: s, pin: t.CASHA256}, seal.NewApprovalCode()
	key, csr, err := newKey()
	if err != nil {
		return err
	}
	req := api.JoinRequest{Token: t.Token, CSR: csr}
	_, err = client.Call(ctx, way, api.Join, req)
	if err := refused("a join without approval", err, api.ApprovalRequired); err != nil {
		return err
	}
	req.Approval = code.Hash(key.Public().(ed25519.PublicKey))
	if n.joined, err = client.Call(ctx, way, api.Join, req); err != nil || n.joined.Status != api.StatusAwaiting {
		return expected("a join with approval to await it", fmt.Sprintf("%q, %s", n.joined.Status, told(err)))
	}
	if err := n.show(n.joined.Certificate, key); err != nil {
		return err
	}
	res, err := n.beat(ctx, capacity)
	if err != nil || res.Cursors.Commands != nil {
		return expected("a heartbeat without a commands cursor before the approval", told(err))
	}
	_, err = client.Call(ctx, n.Client, api.FetchCommands, api.CommandsRequest{})
	if err := refused("work before the approval", err, api.AwaitingApproval); err != nil {
		return err
	}
	wrong := seal.NewApprovalCode()
	_, err = operate(ctx, s, api.ApproveNode, api.ApproveNodeRequest{Node: n.joined.NodeID, Code: string(wrong)})
	if err := refused("a wrong code", err, api.ApprovalCodeWrong); err != nil {
		return err
	}
	if _, err = operate(ctx, s, api.ApproveNode, api.ApproveNodeRequest{Node: n.joined.NodeID, Code: strings.ToLower(string(code))}); err != nil {
		return expected("the code in small letters to approve the node", told(err))
	}
	_, err = client.Call(ctx, n.Client, api.FetchCommands, api.CommandsRequest{})
	return err
}

func (s *site) takesSignatures(ctx context.Context) error {
	n, err := s.joinAs(ctx, api.CreateJoinTokenRequest{AutoApprove: true, AllowSigned: true}, api.JoinRequest{})
	if err != nil {
		return err
	}
	way := s.dial(n.pin, nil, n.Header)
	signed := func() (*http.Request, error) {
		r, err := http.NewRequestWithContext(ctx, http.MethodPost, s.URL+api.Heartbeat.Path, strings.NewReader(beatBody))
		if err != nil {
			return nil, err
		}
		r.Header = n.Header.Clone()
		return r, seal.SignRequest(r, n.key, n.joined.ServerTime)
	}
	r, err := signed()
	if err != nil {
		return err
	}
	a, err := way.HTTP.Do(r)
	if err != nil {
		return err
	}
	if _, err := client.VerifyResponse(a, r, n.trust.Keys); err != nil || a.StatusCode != http.StatusOK {
		return expected("a signed 200 for a signed heartbeat", fmt.Sprintf("%s, %v", a.Status, err))
	}
	if r.Body, err = r.GetBody(); err != nil {
		return err
	}
	return s.refusesSignatures(way, r, signed)
}

// refusesSignatures sends a request again that was answered, and another one with a
// body that its signature does not cover.
func (s *site) refusesSignatures(way *client.Client, answered *http.Request, signed func() (*http.Request, error)) error {
	changed, err := signed()
	if err != nil {
		return err
	}
	if changed.Body, err = answered.GetBody(); err != nil {
		return err
	}
	changed.Header.Set(api.HeaderAgentVersion, "changed")
	for _, c := range []struct {
		what string
		r    *http.Request
		code api.Code
	}{
		{"a signed request that comes again", answered, api.Replayed},
		{"a signed request with another header", changed, api.SignatureInvalid},
	} {
		a, err := heard(way.HTTP.Do(c.r))
		if err != nil {
			return err
		}
		if err := refused(c.what, a.verdict(), c.code); err != nil {
			return err
		}
	}
	return nil
}
