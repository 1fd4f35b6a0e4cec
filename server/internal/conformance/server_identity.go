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

func (s *serverFixture) checkTrustDocument(ctx context.Context, n *node) error {
	for nodeID, agent := range map[string]*client.Client{"": s.dial(n.pin, nil, agentHeaders()), n.id: n.Client} {
		nonce := rand.Text()
		e, err := client.Call(ctx, agent, api.GetTrust, api.TrustRequest{Nonce: nonce})
		if err != nil {
			return err
		}
		_, doc, err := seal.VerifyTrustDocument(e, nodeID, seal.Pin(n.pin))
		if err != nil {
			return expected(fmt.Sprintf("a trust document that is signed for %q and matches the CA pin", nodeID), err)
		}
		if doc.Nonce != nonce || doc.ServerTime.IsZero() || doc.Generation < 1 {
			return expected("nonce, server_time and generation in the trust document", api.Truncate(e.Data, 300))
		}
	}
	return nil
}

func (s *serverFixture) checkJoin(ctx context.Context, n *node) error {
	c, err := seal.ParseCertificate(n.joined.Certificate)
	if err != nil {
		return expected("one PEM certificate", err)
	}
	if !n.key.Public().(ed25519.PublicKey).Equal(c.PublicKey) || c.Subject.CommonName != n.id {
		return expected("a certificate for the CSR's key, with the node ID as its CN", c.Subject.CommonName)
	}
	if lifetime := c.NotAfter.Sub(n.joined.ServerTime); lifetime.Round(time.Minute) != api.CertificateTTL {
		return expected("a certificate valid for 24 hours", lifetime)
	}
	if n.joined.Status != api.StatusActive || n.joined.NextHeartbeatS < 1 || n.joined.Name == "" {
		return expected("status active, a name and next_heartbeat_s",
			fmt.Sprintf("%q, %q, %d", n.joined.Status, n.joined.Name, n.joined.NextHeartbeatS))
	}
	_, err = n.heartbeat(ctx, minimalHeartbeat)
	return err
}

func (s *serverFixture) checkJoinRetry(ctx context.Context) error {
	t, err := s.createToken(ctx, api.CreateJoinTokenRequest{AutoApprove: true})
	if err != nil {
		return err
	}
	agent := s.dial(t.CASHA256, nil, agentHeaders())
	_, csr, err := newKey()
	if err != nil {
		return err
	}
	first, err := client.Call(ctx, agent, api.Join, api.JoinRequest{Token: t.Token, CSR: csr})
	if err != nil {
		return err
	}
	second, err := client.Call(ctx, agent, api.Join, api.JoinRequest{Token: t.Token, CSR: csr})
	if err != nil || second.NodeID != first.NodeID {
		return expected("a retried join to return the same node", fmt.Sprintf("%q, %s", second.NodeID, summarize(err)))
	}
	if _, csr, err = newKey(); err != nil {
		return err
	}
	_, err = client.Call(ctx, agent, api.Join, api.JoinRequest{Token: t.Token, CSR: csr})
	return expectCode("a used token with a different key", err, api.TokenUsed)
}

func (s *serverFixture) checkFailedJoinKeepsToken(ctx context.Context) error {
	t, err := s.createToken(ctx, api.CreateJoinTokenRequest{AutoApprove: true})
	if err != nil {
		return err
	}
	agent := s.dial(t.CASHA256, nil, agentHeaders())
	_, csr, err := newKey()
	if err != nil {
		return err
	}
	for _, c := range []struct {
		what string
		req  api.JoinRequest
		code api.Code
	}{
		{"a join without a CSR", api.JoinRequest{Token: t.Token}, api.Invalid},
		{"a malformed CSR", api.JoinRequest{Token: t.Token, CSR: "not a CSR"}, api.CSRInvalid},
		{"an unknown token", api.JoinRequest{Token: "bkn_join_" + strings.Repeat("a", 52), CSR: csr}, api.TokenInvalid},
	} {
		_, err := client.Call(ctx, agent, api.Join, c.req)
		if err := expectCode(c.what, err, c.code); err != nil {
			return err
		}
	}
	if _, err := client.Call(ctx, agent, api.Join, api.JoinRequest{Token: t.Token, CSR: csr}); err != nil {
		return expected("the token to remain usable", summarize(err))
	}
	return nil
}

func (s *serverFixture) checkDuplicateMachine(ctx context.Context) error {
	sum := sha256.Sum256([]byte(rand.Text()))
	machine := api.JoinRequest{MachineID: hex.EncodeToString(sum[:])}
	if _, err := s.joinWith(ctx, api.CreateJoinTokenRequest{AutoApprove: true}, machine); err != nil {
		return err
	}
	_, err := s.joinWith(ctx, api.CreateJoinTokenRequest{AutoApprove: true}, machine)
	if err := expectCode("a second join from the same machine", err, api.MachineEnrolled); err != nil {
		return err
	}
	_, err = s.joinWith(ctx, api.CreateJoinTokenRequest{AutoApprove: true, AllowMachineReuse: true}, machine)
	if err != nil {
		return expected("a join with an allow_machine_reuse token to succeed", summarize(err))
	}
	return nil
}

func (s *serverFixture) checkRenewal(ctx context.Context, n *node) error {
	old := n.Client
	key, csr, err := newKey()
	if err != nil {
		return err
	}
	res, err := client.Call(ctx, old, api.Renew, api.RenewRequest{
		CSR: csr, EncryptionKey: seal.SealingKey(key).PublicKey().Bytes(), CASHA256: n.pin,
	})
	if err != nil {
		return fmt.Errorf("renew: %w", err)
	}
	if err := n.useCertificate(res.Certificate, key); err != nil {
		return err
	}
	for which, agent := range map[string]*client.Client{"new": n.Client, "old": old} {
		if _, err := client.Call(ctx, agent, api.Heartbeat, minimalHeartbeat); err != nil {
			return expected("the "+which+" certificate to be accepted", summarize(err))
		}
	}
	return nil
}

func (s *serverFixture) checkRevocation(ctx context.Context, n *node) error {
	cursors, err := client.Call(ctx, n.Client, api.GetCursors, api.CursorsRequest{})
	if err != nil {
		return err
	}
	pollErr := make(chan error, 1)
	go func() {
		_, err := client.Call(ctx, n.Client, api.GetCursors, api.CursorsRequest{
			WaitS: int(api.MaxWait), IfNoneMatch: cursors.ETag(),
		})
		pollErr <- err
	}()
	if _, err := operatorCall(ctx, s, api.RevokeNode, api.RevokeNodeRequest{Node: n.id}); err != nil {
		return err
	}
	_, err = n.heartbeat(ctx, minimalHeartbeat)
	if err := expectCode("a heartbeat from a revoked node", err, api.NodeRevoked); err != nil {
		return err
	}
	if problem := api.AsError(err); problem.Action != api.ActionStop {
		return expected("action: stop with node_revoked", fmt.Sprintf("%q", problem.Action))
	}
	if err := seal.VerifyRevoked(err, n.id, n.trust.Keys); err != nil {
		return expected("a signed revocation in the revoked field", err)
	}
	return expectCode("a long poll in progress during revocation", <-pollErr, api.NodeRevoked)
}

func (s *serverFixture) checkLeave(ctx context.Context, n *node) error {
	res, err := client.Call(ctx, n.Client, api.Leave, api.LeaveRequest{})
	if err != nil || res.Status != api.StatusLeft {
		return expected("status left in the leave response", fmt.Sprintf("%q, %s", res.Status, summarize(err)))
	}
	_, err = client.Call(ctx, n.Client, api.Leave, api.LeaveRequest{})
	return expectCode("a second leave", err, api.NodeRevoked)
}

func (s *serverFixture) checkExclusiveSession(ctx context.Context, n *node) error {
	if _, err := n.heartbeat(ctx, minimalHeartbeat); err != nil {
		return err
	}
	// A session ID is JOURNAL_EPOCH.START_COUNT.RANDOM: e2.1.r2 is an agent with another
	// journal, and e1.2.r3 is the original agent after a restart.
	_, err := client.Call(ctx, n.clientForSession("e2.1.r2"), api.Heartbeat, minimalHeartbeat)
	if err := expectCode("a concurrent session with a different journal", err, api.Unavailable); err != nil {
		return err
	}
	if api.AsError(err).RetryAfter == 0 {
		return expected("Retry-After with a 503", "none")
	}
	if _, err := client.Call(ctx, n.clientForSession("e1.2.r3"), api.Heartbeat, minimalHeartbeat); err != nil {
		return expected("a restart with the same journal to take over the session", summarize(err))
	}
	return nil
}

func (s *serverFixture) checkApproval(ctx context.Context) error {
	t, err := s.createToken(ctx, api.CreateJoinTokenRequest{})
	if err != nil {
		return err
	}
	agent := s.dial(t.CASHA256, nil, agentHeaders())
	n := &node{fixture: s, pin: t.CASHA256}
	code := seal.NewApprovalCode()
	key, csr, err := newKey()
	if err != nil {
		return err
	}
	req := api.JoinRequest{Token: t.Token, CSR: csr}
	_, err = client.Call(ctx, agent, api.Join, req)
	if err := expectCode("a join without an approval hash", err, api.ApprovalRequired); err != nil {
		return err
	}
	req.Approval = code.Hash(key.Public().(ed25519.PublicKey))
	n.joined, err = client.Call(ctx, agent, api.Join, req)
	if err != nil || n.joined.Status != api.StatusAwaitingApproval {
		return expected("the node to be awaiting approval", fmt.Sprintf("%q, %s", n.joined.Status, summarize(err)))
	}
	if err := n.useCertificate(n.joined.Certificate, key); err != nil {
		return err
	}
	res, err := n.heartbeat(ctx, minimalHeartbeat)
	if err != nil || res.Cursors.Commands != nil {
		return expected("no commands cursor before approval", summarize(err))
	}
	_, err = client.Call(ctx, n.Client, api.FetchCommands, api.CommandsRequest{})
	if err := expectCode("fetching commands before approval", err, api.AwaitingApproval); err != nil {
		return err
	}
	wrong := seal.NewApprovalCode()
	_, err = operatorCall(ctx, s, api.ApproveNode, api.ApproveNodeRequest{Node: n.joined.NodeID, Code: string(wrong)})
	if err := expectCode("a wrong approval code", err, api.ApprovalCodeWrong); err != nil {
		return err
	}
	_, err = operatorCall(ctx, s, api.ApproveNode,
		api.ApproveNodeRequest{Node: n.joined.NodeID, Code: strings.ToLower(string(code))})
	if err != nil {
		return expected("the approval code to be accepted in lowercase", summarize(err))
	}
	_, err = client.Call(ctx, n.Client, api.FetchCommands, api.CommandsRequest{})
	return err
}

func (s *serverFixture) checkSignedMode(ctx context.Context) error {
	n, err := s.joinWith(ctx, api.CreateJoinTokenRequest{AutoApprove: true, AllowSigned: true}, api.JoinRequest{})
	if err != nil {
		return err
	}
	agent := s.dial(n.pin, nil, n.Header)
	newSignedRequest := func() (*http.Request, error) {
		r, err := http.NewRequestWithContext(ctx, http.MethodPost,
			s.URL+api.Heartbeat.Path, strings.NewReader(heartbeatJSON))
		if err != nil {
			return nil, err
		}
		r.Header = n.Header.Clone()
		return r, seal.SignRequest(r, n.key, n.joined.ServerTime)
	}
	r, err := newSignedRequest()
	if err != nil {
		return err
	}
	resp, err := agent.HTTP.Do(r)
	if err != nil {
		return err
	}
	if _, err := client.VerifyResponse(resp, r, n.trust.Keys); err != nil || resp.StatusCode != http.StatusOK {
		return expected("a signed 200 for a signed heartbeat", fmt.Sprintf("%s, %v", resp.Status, err))
	}
	if r.Body, err = r.GetBody(); err != nil {
		return err
	}
	return s.expectBadSignaturesRejected(agent, r, newSignedRequest)
}

// expectBadSignaturesRejected replays a request that already succeeded, then
// sends one with a header modified after signing.
func (s *serverFixture) expectBadSignaturesRejected(
	agent *client.Client, replayed *http.Request, newSignedRequest func() (*http.Request, error),
) error {
	tampered, err := newSignedRequest()
	if err != nil {
		return err
	}
	if tampered.Body, err = replayed.GetBody(); err != nil {
		return err
	}
	tampered.Header.Set(api.HeaderAgentVersion, "changed")
	for _, c := range []struct {
		what string
		r    *http.Request
		code api.Code
	}{
		{"a replayed signed request", replayed, api.Replayed},
		{"a signed request with a modified header", tampered, api.SignatureInvalid},
	} {
		resp, err := readResponse(agent.HTTP.Do(c.r))
		if err != nil {
			return err
		}
		if err := expectCode(c.what, resp.apiError(), c.code); err != nil {
			return err
		}
	}
	return nil
}
