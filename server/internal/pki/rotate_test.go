package pki_test

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"maps"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/pki"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// signedTrustDocument returns the current trust document, not addressed to any
// node.
func signedTrustDocument(t *testing.T, a *pki.Authority) api.Envelope {
	t.Helper()
	data, err := json.Marshal(a.TrustDocument(""))
	if err != nil {
		t.Fatal(err)
	}
	return a.Signer().Sign(seal.TagTrust, "", 1, data)
}

// trustAfterJoin returns what an agent that joins now with pin would trust.
func trustAfterJoin(t *testing.T, a *pki.Authority, pin seal.Pin) seal.TrustStore {
	t.Helper()
	trusted, _, err := seal.VerifyTrustDocument(signedTrustDocument(t, a), "", pin)
	if err != nil {
		t.Fatal(err)
	}
	return trusted
}

// handshake performs a TLS handshake as an agent that trusts pins.
func handshake(t *testing.T, a *pki.Authority, pins ...seal.Pin) error {
	t.Helper()
	serverConn, clientConn := net.Pipe()
	defer serverConn.Close()
	defer clientConn.Close()
	served := make(chan error, 1)
	go func() {
		served <- tls.Server(serverConn, &tls.Config{
			GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return a.ServerCertificate() },
		}).HandshakeContext(context.Background())
		serverConn.Close()
	}()
	err := tls.Client(clientConn, client.PinnedTLS(startTime, pins...)).HandshakeContext(t.Context())
	clientConn.Close()
	<-served
	return err
}

// rotate runs a rotation step in a transaction.
func rotate(t *testing.T, cfg pki.Config, step func(*store.Tx) (bool, error)) (done bool, err error) {
	err = cfg.Store.Update(t.Context(), func(tx *store.Tx) error {
		done, err = step(tx)
		return err
	})
	return done, err
}

func mustRotate(t *testing.T, cfg pki.Config, step func(*store.Tx) (bool, error)) {
	t.Helper()
	if done, err := rotate(t, cfg, step); !done || err != nil {
		t.Fatalf("rotation step = %v, %v; want true, nil", done, err)
	}
}

// A CA rotation has two steps: Stage adds the new keys, and Finish retires the old
// ones. The test follows three agents: one that sees both steps, one that misses the
// staged phase between them, and one that joins during that phase. Each step must
// survive a server restart.
func TestRotation(t *testing.T) {
	cfg := newFleetConfig(t)
	a := open(t, cfg)
	oldPin := a.Pin()
	original := trustAfterJoin(t, a, oldPin)
	mustRotate(t, cfg, a.Stage)
	if staged, err := rotate(t, cfg, a.Stage); staged || err != nil {
		t.Errorf("second Stage() = %v, %v; want false, nil", staged, err)
	}
	for _, a := range []*pki.Authority{a, open(t, cfg)} { // running, and after a restart
		newPin := a.Pin()
		if state := a.State(); newPin == oldPin || state.Generation != 2 || len(state.CAs) != 2 {
			t.Fatalf("State() after Stage = %+v, want generation 2 with two CAs", state)
		}
		updated, _, err := original.Update(signedTrustDocument(t, a), "")
		if err != nil || !slices.Equal(updated.Pins(), []seal.Pin{newPin, oldPin}) || len(updated.Keys) != 2 {
			t.Errorf("existing agent trusts %+v, %v; want both CAs and both signing keys", updated, err)
		}
		viaOldPin, viaNewPin := trustAfterJoin(t, a, oldPin), trustAfterJoin(t, a, newPin)
		if !slices.Equal(viaOldPin.Pins(), updated.Pins()) ||
			!slices.Equal(viaNewPin.Pins(), []seal.Pin{newPin}) || len(viaNewPin.Keys) != 2 {
			t.Errorf("joining with the old pin trusts %v and with the new pin %v; want both CAs and only the new CA",
				viaOldPin.Pins(), viaNewPin.Pins())
		}
		for _, pin := range []seal.Pin{oldPin, newPin} {
			if err := handshake(t, a, pin); err != nil {
				t.Errorf("handshake with pin %s: %v", pin, err)
			}
			_, c, err := a.NodeCertificate("node_1", newCSR(t, nil), pin)
			if err != nil || c.CheckSignatureFrom(a.CAs()[slices.Index(updated.Pins(), pin)]) != nil {
				t.Errorf("NodeCertificate() for pin %s used the wrong CA (error: %v)", pin, err)
			}
		}
	}
	newPin, midRotation := a.Pin(), trustAfterJoin(t, a, a.Pin())
	updated, _, err := original.Update(signedTrustDocument(t, a), "")
	if err != nil {
		t.Fatal(err)
	}
	mustRotate(t, cfg, a.Finish)
	if finished, err := rotate(t, cfg, a.Finish); finished || err != nil {
		t.Errorf("second Finish() = %v, %v; want false, nil", finished, err)
	}
	for _, a := range []*pki.Authority{a, open(t, cfg)} {
		state := a.State()
		if a.Pin() != newPin || state.Generation != 3 || len(state.CAs) != 1 || len(readDir(t, cfg.Dir)) != 2 {
			t.Errorf("State() after Finish = %+v, want generation 3 with only the new CA", state)
		}
		for name, trusted := range map[string]seal.TrustStore{
			"existing agent": updated, "agent that joined mid-rotation": midRotation,
		} {
			last, _, err := trusted.Update(signedTrustDocument(t, a), "")
			if err != nil || !slices.Equal(last.Pins(), []seal.Pin{newPin}) || len(last.Keys) != 1 {
				t.Errorf("%s trusts %+v, %v; want only the new keys", name, last, err)
			}
		}
		if _, _, err := original.Update(signedTrustDocument(t, a), ""); !errors.Is(err, api.SignatureInvalid) {
			t.Errorf("agent that missed the staged phase: got %v, want a signature error", err)
		}
		if err := errors.Join(handshake(t, a, newPin), handshake(t, a, oldPin, newPin)); err != nil {
			t.Error(err)
		}
		err := handshake(t, a, oldPin)
		if err == nil || !strings.Contains(err.Error(), "new token and, on a machine, --rejoin") {
			t.Errorf("handshake with the retired pin = %v, want advice to rejoin", err)
		}
	}
	mustRotate(t, cfg, a.Stage) // a second rotation works too
	if err := errors.Join(handshake(t, a, newPin), handshake(t, a, a.Pin())); err != nil {
		t.Error(err)
	}
}

// An attacker who has only the signing key cannot add a CA to the trust
// document. A new CA must be cross-signed by a trusted one.
func TestStolenSigningKeyCannotAddCA(t *testing.T) {
	attackerFleet := newFleetConfig(t)
	a, attacker := open(t, newFleetConfig(t)), open(t, attackerFleet)
	original := trustAfterJoin(t, a, a.Pin())
	attackerDoc := attacker.TrustDocument("")
	mustRotate(t, attackerFleet, attacker.Stage)
	staged := attacker.TrustDocument("")
	for name, cross := range map[string][]string{
		"none":                         nil,
		"attacker's CA":                attackerDoc.CAs,
		"attacker's cross-certificate": staged.CrossCertificates,
		"fleet CA":                     a.TrustDocument("").CAs,
	} {
		forged := a.TrustDocument("")
		forged.Generation, forged.CrossCertificates = 2, cross
		forged.CAs = append(slices.Clone(staged.CAs), forged.CAs...)
		forged.SigningCertificates = append(slices.Clone(staged.SigningCertificates), forged.SigningCertificates...)
		data, err := json.Marshal(forged)
		if err != nil {
			t.Fatal(err)
		}
		e := a.Signer().Sign(seal.TagTrust, "", 1, data)
		for _, verify := range []func() (seal.TrustStore, api.TrustDocument, error){
			func() (seal.TrustStore, api.TrustDocument, error) { return original.Update(e, "") },
			func() (seal.TrustStore, api.TrustDocument, error) { return seal.VerifyTrustDocument(e, "", a.Pin()) },
		} {
			if got, _, err := verify(); err != nil || !slices.Equal(got.Pins(), original.Pins()) || len(got.Keys) != 1 {
				t.Errorf("cross-certificates = %s: agent trusts %v, %v; want only the fleet CA", name, got.Pins(), err)
			}
		}
	}
}

func TestStageHasNoEffectIfTransactionFails(t *testing.T) {
	cfg := newFleetConfig(t)
	a, before := open(t, cfg), readDir(t, cfg.Dir)
	failure := errors.New("failure")
	_, err := rotate(t, cfg, func(tx *store.Tx) (bool, error) {
		if _, err := a.Stage(tx); err != nil {
			return false, err
		}
		if k, err := a.KeysIn(tx); err != nil || k.State().Generation != 2 {
			t.Errorf("KeysIn() = %v, want the staged keys", err)
		}
		return false, failure
	})
	if !errors.Is(err, failure) || a.State().Generation != 1 || !maps.Equal(before, readDir(t, cfg.Dir)) {
		t.Errorf("error = %v, State() = %+v; want the failure and no change", err, a.State())
	}
}
