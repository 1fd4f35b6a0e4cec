package state_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

// A rotation as a node lives it: it takes the new CA because the old one vouches
// for it, then a certificate of the new one, then forgets the old one.
func TestTrustIsFollowed(t *testing.T) {
	p, old, next := open(t), newAuthority(t), newAuthority(t)
	p.must(p.SaveIdentity(old.identity("node_1")))
	id, err := p.Identity()
	p.must(err)
	cross := old.sign(next.cert, old.cert, next.key.Public())
	texts := func(all ...authority) (cas, signing []string) {
		for _, a := range all {
			cas, signing = append(cas, seal.EncodeCertificate(a.cert)), append(signing, seal.EncodeCertificate(a.signing))
		}
		return cas, signing
	}
	staged := api.TrustDocument{Generation: 2, CrossCertificates: []string{seal.EncodeCertificate(cross)}}
	staged.CAs, staged.SigningCertificates = texts(next, old)

	learnt, err := id.WithTrust(old.trust("node_1", staged))
	if err != nil || !slices.Equal(learnt.CAs, staged.CAs) || learnt.TrustGeneration != 2 || len(id.CAs) != 1 {
		t.Fatalf("it trusts %+v, %v", learnt, err)
	}
	key, csr := old.newKey()
	renewed, err := learnt.WithCertificate(key, next.certificate("node_1", csr))
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		id         *state.Identity
		generation int64
		want       bool
	}{
		"before": {id, 1, true}, "when it is staged": {id, 2, false}, "with a certificate of the old CA": {learnt, 2, false},
		"renewed": {renewed, 2, true}, "when it is finished": {renewed, 3, false},
	} {
		if c.id.HasCurrentTrust(c.generation) != c.want {
			t.Errorf("%s it follows: %v", name, !c.want)
		}
	}

	finished := api.TrustDocument{Generation: 3}
	finished.CAs, finished.SigningCertificates = texts(next)
	last, err := renewed.WithTrust(next.trust("node_1", finished))
	if err != nil || !slices.Equal(last.CAs, finished.CAs) {
		t.Fatalf("at the end it trusts %+v, %v", last, err)
	}
	p.must(p.SaveIdentity(last))
	p.reopen()
	p.is(last)

	for words, c := range map[string]struct {
		id *state.Identity
		e  api.Envelope
	}{
		"generation 2, and 3 is in force": {last, next.trust("node_1", staged)},
		"no signing key has the id":       {id, next.trust("node_1", finished)}, // it was away all the time
		"does not verify":                 {id, old.trust("node_2", staged)},
	} {
		if got, err := c.id.WithTrust(c.e); err == nil || !strings.Contains(err.Error(), words) {
			t.Errorf("want %q, got %+v, %v", words, got, err)
		}
	}
}
