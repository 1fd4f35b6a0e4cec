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

func (a *subject) keepsItsToken(ctx context.Context) error {
	defer a.kill()
	if err := a.launch("strange", a.token.Token, strings.Repeat("0", 64)); err != nil {
		return err
	}
	select {
	case <-a.process.ended:
	case <-time.After(2 * quiet): // one that tries for ever is as good
	case <-ctx.Done():
		return ctx.Err()
	}
	if joins := a.since(0, func(c call) bool { return c.about(api.Join, "") }); len(joins) > 0 {
		return expected("no join with a wrong pin", fmt.Sprintf("%d, with the token", len(joins)))
	}
	return nil
}

func (a *subject) joinsThroughWeather(ctx context.Context) error {
	a.answers(api.Join, first(page(http.StatusOK, "text/html", "<form>Please sign in</form>"), lost))
	if err := a.up(ctx); err != nil {
		return err
	}
	keys := map[string]bool{}
	joins := a.since(0, func(c call) bool { return c.about(api.Join, "") })
	for _, c := range joins {
		keys[keyIn(c)] = true
	}
	if len(joins) < 3 || len(keys) != 1 {
		return expected("three joins with one key", fmt.Sprintf("%d with %d", len(joins), len(keys)))
	}
	return nil
}

// keyIn is the key of the certificate request in a join or a renewal.
func keyIn(c call) string {
	var req api.RenewRequest
	if json.Unmarshal(c.body, &req) != nil {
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

func (a *subject) checksItsJoin(ctx context.Context) error {
	a.kill()
	token, err := order(ctx, a, api.CreateJoinToken, api.CreateJoinTokenRequest{AutoApprove: true, AllowMachineReuse: true})
	if err != nil {
		return err
	}
	forger, err := newSigner()
	if err != nil {
		return err
	}
	a.answers(api.Join, changed(func(body []byte) []byte {
		var res api.JoinResponse
		if json.Unmarshal(body, &res) != nil {
			return body
		}
		res.Trust = forger.Sign(seal.TagTrust, res.NodeID, res.Trust.Seq, []byte(res.Trust.Data))
		text, _ := json.Marshal(res) // it was JSON before
		return text
	}))
	mark := a.now()
	if err := a.launch("forged", token.Token, a.pin); err != nil {
		return err
	}
	defer a.kill()
	if _, err := a.until(ctx, "a join", mark, func(c call) bool { return c.about(api.Join, "") }); err != nil {
		return err
	}
	if err := pause(ctx, quiet); err != nil {
		return err
	}
	if beats := a.since(mark, func(c call) bool { return c.about(api.Heartbeat, "") }); len(beats) > 0 {
		return expected("no heartbeat after a join with a forged trust document", len(beats))
	}
	return nil
}

func newSigner() (seal.Signer, error) {
	public, private, err := ed25519.GenerateKey(nil)
	return seal.Signer{ID: seal.KeyID(public), Private: private}, err
}

// by is the process that asked.
func (c call) by() (i api.AgentSession, err error) {
	if i, err = api.ParseAgentSession(c.header.Get(api.HeaderAgentSession)); err != nil {
		err = expected(api.HeaderAgentSession+" with "+c.name, fmt.Sprintf("%q", c.header.Get(api.HeaderAgentSession)))
	}
	return i, err
}

func (a *subject) introducesItself(ctx context.Context) error {
	if err := a.again(ctx); err != nil {
		return err
	}
	mark := a.now()
	if err := a.works(ctx); err != nil {
		return err
	}
	processes := map[api.AgentSession]bool{}
	for _, c := range a.since(mark, func(c call) bool { return c.node != "" }) {
		if c.header.Get(api.HeaderProtocol) != "1" || c.header.Get(api.HeaderAgentVersion) == "" {
			return expected(fmt.Sprintf("%s: 1 and %s with %s", api.HeaderProtocol, api.HeaderAgentVersion, c.name),
				fmt.Sprintf("%q, %q", c.header.Get(api.HeaderProtocol), c.header.Get(api.HeaderAgentVersion)))
		}
		i, err := c.by()
		if err != nil {
			return err
		}
		processes[i] = true
	}
	if len(processes) != 1 {
		return expected("one instance for one process", len(processes))
	}
	return nil
}

func (a *subject) countsItsStarts(ctx context.Context) error {
	if err := a.up(ctx); err != nil {
		return err
	}
	mine := func(c call) bool { return c.about(api.Heartbeat, "") && c.node == a.token.NodeID }
	before := a.since(0, mine)
	mark := a.now()
	if err := a.again(ctx); err != nil {
		return err
	}
	old, err := before[len(before)-1].by()
	if err != nil {
		return err
	}
	now, err := a.since(mark, mine)[0].by()
	if err != nil {
		return err
	}
	if now.Epoch != old.Epoch || now.Starts != old.Starts+1 || now.Random == old.Random {
		return expected(fmt.Sprintf("%s.%d and another random part", old.Epoch, old.Starts+1), now)
	}
	if joins := a.since(mark, func(c call) bool { return c.about(api.Join, "") }); len(joins) > 0 {
		return expected("no join of a machine that is a node", len(joins))
	}
	return nil
}

func (a *subject) renewsInTime(ctx context.Context) error {
	if err := a.up(ctx); err != nil {
		return err
	}
	return a.renewsWithin(ctx, api.CertificateTTL*14/24, "a renewal at half life") // which is at 55 % at the latest
}

func (a *subject) renewsLate(ctx context.Context) error {
	if err := a.up(ctx); err != nil {
		return err
	}
	return a.renewsWithin(ctx, 2*api.CertificateTTL, "a renewal after "+string(api.CertificateExpired))
}

// renewsWithin lets time pass here, and wants another key and its certificate in use.
func (a *subject) renewsWithin(ctx context.Context, later time.Duration, what string) error {
	mark := a.now()
	a.ahead.Add(int64(later))
	renewed, err := a.until(ctx, what, mark, func(c call) bool { return c.about(api.Renew, "") && c.status == http.StatusOK })
	if err != nil {
		return err
	}
	if used := a.since(0, func(c call) bool { return c.done.Before(renewed.done) && keyIn(c) == keyIn(renewed) }); len(used) > 0 {
		return expected("a new key", "one that was used before")
	}
	_, err = a.until(ctx, "a heartbeat with the new certificate", mark, func(c call) bool {
		return c.about(api.Heartbeat, "") && c.status == http.StatusOK && c.at.After(renewed.done) && c.serial != renewed.serial
	})
	return err
}

func (a *subject) awaitsItsApproval(ctx context.Context) error {
	a.kill()
	a.spent = true
	token, err := order(ctx, a, api.CreateJoinToken, api.CreateJoinTokenRequest{Name: "awaiting", AllowMachineReuse: true})
	if err != nil {
		return err
	}
	a.token = token
	mark := a.now()
	if err := a.launch("awaiting", token.Token, a.pin); err != nil {
		return err
	}
	joined, err := a.until(ctx, "a join with approval", mark, func(c call) bool { return c.about(api.Join, "") && c.status == http.StatusCreated })
	if err != nil {
		return err
	}
	var req api.JoinRequest
	if json.Unmarshal(joined.body, &req) != nil || len(req.Approval) != 32 {
		return expected("the 32 bytes of approval in the join", len(req.Approval))
	}
	if _, err := a.until(ctx, "a heartbeat", mark, func(c call) bool { return c.about(api.Heartbeat, "") }); err != nil {
		return err
	}
	if err := pause(ctx, quiet); err != nil {
		return err
	}
	if asked := a.since(mark, func(c call) bool { return c.about(api.FetchCommands, "") }); len(asked) > 1 {
		return expected("no requests for work before the approval, or one", len(asked))
	}
	return nil
}
