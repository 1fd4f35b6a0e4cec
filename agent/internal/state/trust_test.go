package state_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

// During a rotation the node trusts the new CA through a cross-certificate,
// gets a certificate from it, and finally drops the old CA.
func TestCARotation(t *testing.T) {
	f, old, next := open(t), newAuthority(t), newAuthority(t)
	f.must(f.SaveIdentity(old.identity("node_1")))
	id, err := f.Identity()
	f.must(err)
	cross := old.sign(next.cert, old.cert, next.key.Public())
	encode := func(all ...authority) (cas, signing []string) {
		for _, a := range all {
			cas = append(cas, seal.EncodeCertificate(a.cert))
			signing = append(signing, seal.EncodeCertificate(a.signing))
		}
		return cas, signing
	}
	staged := api.TrustDocument{Generation: 2, CrossCertificates: []string{seal.EncodeCertificate(cross)}}
	staged.CAs, staged.SigningCertificates = encode(next, old)

	updated, err := id.WithTrust(old.signTrustDocument("node_1", staged))
	if err != nil || !slices.Equal(updated.CAs, staged.CAs) || updated.TrustGeneration != 2 || len(id.CAs) != 1 {
		t.Fatalf("WithTrust(staged) = %+v, %v", updated, err)
	}
	key, csr := old.newKey()
	renewed, err := updated.WithCertificate(key, next.certificate("node_1", csr))
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		id         *state.Identity
		generation int64
		want       bool
	}{
		"before rotation":                  {id, 1, true},
		"rotation staged":                  {id, 2, false},
		"with a certificate of the old CA": {updated, 2, false},
		"renewed":                          {renewed, 2, true},
		"rotation finished":                {renewed, 3, false},
	} {
		if c.id.HasCurrentTrust(c.generation) != c.want {
			t.Errorf("%s: HasCurrentTrust() = %v", name, !c.want)
		}
	}

	finished := api.TrustDocument{Generation: 3}
	finished.CAs, finished.SigningCertificates = encode(next)
	last, err := renewed.WithTrust(next.signTrustDocument("node_1", finished))
	if err != nil || !slices.Equal(last.CAs, finished.CAs) {
		t.Fatalf("WithTrust(finished) = %+v, %v", last, err)
	}
	f.must(f.SaveIdentity(last))
	f.reopen()
	f.wantIdentity(last)

	for wantErr, c := range map[string]struct {
		id *state.Identity
		e  api.Envelope
	}{
		"generation 2 is older than the current generation 3": {last, next.signTrustDocument("node_1", staged)},
		"unknown signing key": {id, next.signTrustDocument("node_1", finished)}, // the node missed the whole rotation
		"does not verify":     {id, old.signTrustDocument("node_2", staged)},
	} {
		if got, err := c.id.WithTrust(c.e); err == nil || !strings.Contains(err.Error(), wantErr) {
			t.Errorf("WithTrust() = %+v, %v; want an error containing %q", got, err, wantErr)
		}
	}
}
