package agent

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/link"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

// trustSpread is the time over which a fleet follows a change of trust. Who has
// just started does so at once.
const trustSpread = 30 * time.Second

// renewIfDue leaves a failure for a later heartbeat: there is half a day left.
func (a *Agent) renewIfDue(ctx context.Context) {
	if !a.renewalDue() || time.Now().Before(a.renewAgain) {
		return
	}
	err := a.renew(ctx)
	if err == nil || ctx.Err() != nil {
		a.vainly = 0
		return
	}
	a.vainly++
	pause := link.Pause(err, a.vainly)
	a.renewAgain = time.Now().Add(pause)
	if a.vainly == 1 || a.vainly%10 == 0 {
		a.cfg.Log.Warn("certificate not renewed; trying again", "failures", a.vainly, "next_try_in", pause.Round(time.Second).String(),
			"valid_until", a.current().ValidUntil(), "err", err)
	}
}

// renewalDue reports whether the certificate has had half its life, or the fleet's
// trust has changed and it is this node's turn.
func (a *Agent) renewalDue() bool {
	now := a.link.Now()
	a.mu.Lock()
	defer a.mu.Unlock()
	turn := a.noticed.trustAt
	return !now.Before(a.identity.RenewAt(api.Backdate)) || !turn.IsZero() && !time.Now().Before(turn)
}

// noticeTrust has the certificate renewed early where the cursor is of another
// trust: once for each, so that nothing refused is asked for again and again.
func (a *Agent) noticeTrust(cursor int64) {
	if cursor == a.noticed.trust {
		return
	}
	first := a.noticed.trust == 0
	a.noticed.trust = cursor
	switch {
	case a.identity.HasCurrentTrust(cursor):
	case first:
		a.noticed.trustAt = time.Now()
	default:
		a.noticed.trustAt = time.Now().Add(rand.N(trustSpread))
	}
}

// renew gets a certificate for a new key, of the newest CA that the node may
// trust. Trust, key and certificate are one generation; the old one stays until
// the new one has worked.
func (a *Agent) renew(ctx context.Context) error {
	id, err := a.follow(ctx)
	if err != nil {
		return err
	}
	trusted, err := id.Trusted()
	if err != nil {
		return err
	}
	key, err := state.NewKey()
	if err != nil {
		return err
	}
	csr, err := key.CSR()
	if err != nil {
		return err
	}
	pins := trusted.Pins()
	res, err := link.Call(ctx, a.link, api.Renew, api.RenewRequest{CSR: csr, EncryptionKey: key.EncryptionKey(), CASHA256: string(pins[0])}, 0)
	if err != nil {
		return err
	}
	next, err := id.WithCertificate(key, res.Certificate)
	if err != nil {
		return err
	}
	if err := a.folder.SaveIdentity(next); err != nil {
		return err
	}
	a.mu.Lock()
	a.identity, a.keys, a.noticed.unsettled, a.noticed.trustAt = next, trusted.Keys, true, time.Time{}
	a.mu.Unlock()
	pair := next.TLS()
	a.link.SetCertificate(&pair, pins...)
	a.recovered.send() // who was refused for the old one need not wait
	a.cfg.Log.Info("certificate renewed", "valid_until", next.ValidUntil(), "trust", next.TrustGeneration)
	return nil
}

// follow is the identity with what the server's trust document says now.
// One that the keys in force do not vouch for, or an older one, changes nothing.
func (a *Agent) follow(ctx context.Context) (*state.Identity, error) {
	id := a.current()
	document, err := link.Call(ctx, a.link, api.GetTrust, api.TrustRequest{}, 0)
	if err != nil {
		return nil, err
	}
	next, err := id.WithTrust(document)
	if err != nil {
		a.cfg.Log.Error("the trust document was refused; what was trusted before stays so", "err", err)
		return id, nil
	}
	return next, nil
}

// settle drops the older generations once the newest has worked.
func (a *Agent) settle() {
	a.mu.Lock()
	due := a.noticed.unsettled
	a.noticed.unsettled = false
	a.mu.Unlock()
	if !due {
		return
	}
	if err := a.folder.PruneIdentities(); err != nil {
		a.cfg.Log.Warn("old identity not removed", "err", err)
	}
}

func (a *Agent) current() *state.Identity {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.identity
}

func (a *Agent) signingKeys() seal.Keys {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.keys
}
