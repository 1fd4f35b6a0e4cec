package conformance

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

func (a *agentFixture) checkPinProtectsToken(ctx context.Context) error {
	defer a.kill()
	if err := a.launch("wrong-pin", a.token.Token, strings.Repeat("0", 64)); err != nil {
		return err
	}
	select {
	case <-a.process.exited:
	case <-time.After(2 * quietPeriod): // retrying forever also conforms
	case <-ctx.Done():
		return ctx.Err()
	}
	if joins := a.requestsSince(0, func(x exchange) bool { return x.is(api.Join, "") }); len(joins) > 0 {
		return expected("no join requests when the CA pin does not match", len(joins))
	}
	return nil
}

func (a *agentFixture) checkJoinRetry(ctx context.Context) error {
	a.setStub(api.Join,
		sequence(fixedResponse(http.StatusOK, "text/html", "<form>Please sign in</form>"), dropResponse))
	if err := a.ensureRunning(ctx); err != nil {
		return err
	}
	keys := map[string]bool{}
	joins := a.requestsSince(0, func(x exchange) bool { return x.is(api.Join, "") })
	for _, x := range joins {
		keys[csrKeyHash(x)] = true
	}
	if len(joins) < 3 || len(keys) != 1 {
		return expected("three joins with one key", fmt.Sprintf("%d joins with %d keys", len(joins), len(keys)))
	}
	return nil
}

// csrKeyHash returns the hash of the CSR's key in a join or renewal request, or
// "".
func csrKeyHash(x exchange) string {
	var req api.RenewRequest
	if json.Unmarshal(x.body, &req) != nil {
		return ""
	}
	block, _ := pem.Decode([]byte(req.CSR))
	if block == nil {
		return ""
	}
	csr, err := x509.ParseCertificateRequest(block.Bytes)
	if err != nil {
		return ""
	}
	key, ok := csr.PublicKey.(ed25519.PublicKey)
	if !ok {
		return ""
	}
	return seal.KeyHash(key)
}

func (a *agentFixture) checkForgedTrustDocument(ctx context.Context) error {
	a.kill()
	token, err := asOperator(ctx, a, api.CreateJoinToken, api.CreateJoinTokenRequest{
		AutoApprove: true, AllowMachineReuse: true,
	})
	if err != nil {
		return err
	}
	forger, err := newSigner()
	if err != nil {
		return err
	}
	a.setStub(api.Join, rewriteBody(func(body []byte) []byte {
		var res api.JoinResponse
		if json.Unmarshal(body, &res) != nil {
			return body
		}
		res.Trust = forger.Sign(seal.TagTrust, res.NodeID, res.Trust.Seq, []byte(res.Trust.Data))
		data, _ := json.Marshal(res) // cannot fail
		return data
	}))
	mark := a.mark()
	if err := a.launch("forged", token.Token, a.pin); err != nil {
		return err
	}
	defer a.kill()
	if _, err := a.waitFor(ctx, "a join", mark, func(x exchange) bool { return x.is(api.Join, "") }); err != nil {
		return err
	}
	if err := sleep(ctx, quietPeriod); err != nil {
		return err
	}
	heartbeats := a.requestsSince(mark, func(x exchange) bool { return x.is(api.Heartbeat, "") })
	if len(heartbeats) > 0 {
		return expected("no heartbeat after a join with a forged trust document", len(heartbeats))
	}
	return nil
}

func newSigner() (seal.Signer, error) {
	public, private, err := ed25519.GenerateKey(nil)
	return seal.Signer{ID: seal.KeyID(public), Private: private}, err
}

// session parses the request's agent session header.
func (x exchange) session() (session api.AgentSession, err error) {
	if session, err = api.ParseAgentSession(x.header.Get(api.HeaderAgentSession)); err != nil {
		err = expected(api.HeaderAgentSession+" with "+x.route, fmt.Sprintf("%q", x.header.Get(api.HeaderAgentSession)))
	}
	return session, err
}

func (a *agentFixture) checkRequestHeaders(ctx context.Context) error {
	if err := a.restart(ctx); err != nil {
		return err
	}
	mark := a.mark()
	if err := a.expectCommandSucceeds(ctx); err != nil {
		return err
	}
	sessions := map[api.AgentSession]bool{}
	for _, x := range a.requestsSince(mark, func(x exchange) bool { return x.node != "" }) {
		if x.header.Get(api.HeaderProtocol) != "1" || x.header.Get(api.HeaderAgentVersion) == "" {
			return expected(fmt.Sprintf("%s: 1 and %s with %s", api.HeaderProtocol, api.HeaderAgentVersion, x.route),
				fmt.Sprintf("%q, %q", x.header.Get(api.HeaderProtocol), x.header.Get(api.HeaderAgentVersion)))
		}
		session, err := x.session()
		if err != nil {
			return err
		}
		sessions[session] = true
	}
	if len(sessions) != 1 {
		return expected("one session ID per process", len(sessions))
	}
	return nil
}

func (a *agentFixture) checkSessionAfterRestart(ctx context.Context) error {
	if err := a.ensureRunning(ctx); err != nil {
		return err
	}
	isHeartbeat := func(x exchange) bool { return x.is(api.Heartbeat, "") && x.node == a.token.NodeID }
	before := a.requestsSince(0, isHeartbeat)
	a.kill() // first, so that the old process's requests are not counted
	mark := a.mark()
	if err := a.ensureRunning(ctx); err != nil {
		return err
	}
	old, err := before[len(before)-1].session()
	if err != nil {
		return err
	}
	current, err := a.requestsSince(mark, isHeartbeat)[0].session()
	if err != nil {
		return err
	}
	if current.Epoch != old.Epoch || current.Starts != old.Starts+1 || current.Random == old.Random {
		return expected(fmt.Sprintf("session %s.%d with a new random suffix", old.Epoch, old.Starts+1), current)
	}
	if joins := a.requestsSince(mark, func(x exchange) bool { return x.is(api.Join, "") }); len(joins) > 0 {
		return expected("no join requests after a restart", len(joins))
	}
	return nil
}

func (a *agentFixture) checkScheduledRenewal(ctx context.Context) error {
	if err := a.ensureRunning(ctx); err != nil {
		return err
	}
	// The agent must renew by 55% of the certificate's lifetime; 14/24 is 58%.
	return a.expectRenewalAfter(ctx, api.CertificateTTL*14/24, "a renewal halfway through the certificate's lifetime")
}

func (a *agentFixture) checkRenewalAfterExpiry(ctx context.Context) error {
	if err := a.ensureRunning(ctx); err != nil {
		return err
	}
	return a.expectRenewalAfter(ctx, 2*api.CertificateTTL, "a renewal after "+string(api.CertificateExpired))
}

// expectRenewalAfter advances the server's clock, then checks that the agent
// renews with a new key and uses the new certificate.
func (a *agentFixture) expectRenewalAfter(ctx context.Context, elapsed time.Duration, what string) error {
	mark := a.mark()
	a.clockOffset.Add(int64(elapsed))
	renewed, err := a.waitFor(ctx, what, mark, func(x exchange) bool {
		return x.is(api.Renew, "") && x.status == http.StatusOK
	})
	if err != nil {
		return err
	}
	used := a.requestsSince(0, func(x exchange) bool {
		return x.respondedAt.Before(renewed.respondedAt) && csrKeyHash(x) == csrKeyHash(renewed)
	})
	if len(used) > 0 {
		return expected("a new key", "a reused key")
	}
	_, err = a.waitFor(ctx, "a heartbeat with the new certificate", mark, func(x exchange) bool {
		return x.is(api.Heartbeat, "") && x.status == http.StatusOK &&
			x.receivedAt.After(renewed.respondedAt) && x.serial != renewed.serial
	})
	return err
}

func (a *agentFixture) checkAwaitingApproval(ctx context.Context) error {
	a.kill()
	a.dirty = true
	token, err := asOperator(ctx, a, api.CreateJoinToken, api.CreateJoinTokenRequest{
		Name: "awaiting", AllowMachineReuse: true,
	})
	if err != nil {
		return err
	}
	a.token = token
	mark := a.mark()
	if err := a.launch("awaiting", token.Token, a.pin); err != nil {
		return err
	}
	joined, err := a.waitFor(ctx, "a join with an approval hash", mark, func(x exchange) bool {
		return x.is(api.Join, "") && x.status == http.StatusCreated
	})
	if err != nil {
		return err
	}
	var req api.JoinRequest
	if json.Unmarshal(joined.body, &req) != nil || len(req.Approval) != 32 {
		return expected("a 32-byte approval hash in the join request", len(req.Approval))
	}
	_, err = a.waitFor(ctx, "a heartbeat", mark, func(x exchange) bool { return x.is(api.Heartbeat, "") })
	if err != nil {
		return err
	}
	if err := sleep(ctx, quietPeriod); err != nil {
		return err
	}
	fetches := a.requestsSince(mark, func(x exchange) bool { return x.is(api.FetchCommands, "") })
	if len(fetches) > 1 {
		return expected("at most one command fetch before approval", len(fetches))
	}
	return nil
}
