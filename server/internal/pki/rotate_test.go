package pki_test

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/pki"
)

// document is the trust document as it is signed now, for nobody.
func document(t *testing.T, a *pki.Authority) api.Envelope {
	t.Helper()
	data, err := json.Marshal(a.TrustDocument(""))
	if err != nil {
		t.Fatal(err)
	}
	return a.Signer().Sign(seal.TagTrust, "", 1, data)
}

// joined is what somebody trusts who joins now with a pin.
func joined(t *testing.T, a *pki.Authority, pin seal.Pin) seal.TrustStore {
	t.Helper()
	trusted, _, err := seal.OpenTrust(document(t, a), "", pin)
	if err != nil {
		t.Fatal(err)
	}
	return trusted
}

// connects shakes hands with the server as an agent does that knows the pins.
func connects(t *testing.T, a *pki.Authority, pins ...seal.Pin) error {
	t.Helper()
	near, far := net.Pipe()
	defer near.Close()
	defer far.Close()
	served := make(chan error, 1)
	go func() {
		served <- tls.Server(near, &tls.Config{
			GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return a.ServerCertificate() },
		}).HandshakeContext(context.Background())
		near.Close()
	}()
	err := tls.Client(far, client.PinnedTLS(start, pins...)).HandshakeContext(t.Context())
	far.Close()
	<-served
	return err
}

func step(t *testing.T, do func() (bool, error)) {
	t.Helper()
	if done, err := do(); !done || err != nil {
		t.Fatalf("the step was taken: %v, %v", done, err)
	}
}

// Field case: one agent is there all the time, one misses the middle, one joins in
// it. Each step is one file, so that a server that was killed starts in the one or
// the other.
func TestRotation(t *testing.T) {
	dir := t.TempDir()
	a := open(t, dir)
	first := a.Pin()
	there := joined(t, a, first)
	step(t, a.Stage)
	if staged, err := a.Stage(); staged || err != nil {
		t.Errorf("staged again: %v, %v", staged, err)
	}
	for _, a := range []*pki.Authority{a, open(t, dir)} { // running, and after a restart
		second := a.Pin()
		if state := a.State(); second == first || state.Generation != 2 || len(state.CAs) != 2 {
			t.Fatalf("staged, it is %+v", state)
		}
		followed, _, err := there.Update(document(t, a), "")
		if err != nil || !slices.Equal(followed.Pins(), []seal.Pin{second, first}) || len(followed.Keys) != 2 {
			t.Errorf("who was there trusts %+v, %v", followed, err)
		}
		late, new := joined(t, a, first), joined(t, a, second)
		if !slices.Equal(late.Pins(), followed.Pins()) || !slices.Equal(new.Pins(), []seal.Pin{second}) || len(new.Keys) != 2 {
			t.Errorf("with the old pin one trusts %v, with the new one %v", late.Pins(), new.Pins())
		}
		for _, pin := range []seal.Pin{first, second} {
			if err := connects(t, a, pin); err != nil {
				t.Errorf("%s: %v", pin, err)
			}
			_, c, err := a.NodeCertificate("node_1", request(t, nil), pin)
			if err != nil || c.CheckSignatureFrom(a.CAs()[slices.Index(followed.Pins(), pin)]) != nil {
				t.Errorf("the certificate for who knows %s is another CA's: %v", pin, err)
			}
		}
	}
	second, middle := a.Pin(), joined(t, a, a.Pin())
	followed, _, err := there.Update(document(t, a), "")
	if err != nil {
		t.Fatal(err)
	}
	step(t, a.Finish)
	if finished, err := a.Finish(); finished || err != nil {
		t.Errorf("finished again: %v, %v", finished, err)
	}
	for _, a := range []*pki.Authority{a, open(t, dir)} {
		if state := a.State(); a.Pin() != second || state.Generation != 3 || len(state.CAs) != 1 || len(contents(t, dir)) != 3 {
			t.Errorf("finished, it is %+v", state)
		}
		for name, trusted := range map[string]seal.TrustStore{"who was there": followed, "who joined in the middle": middle} {
			last, _, err := trusted.Update(document(t, a), "")
			if err != nil || !slices.Equal(last.Pins(), []seal.Pin{second}) || len(last.Keys) != 1 {
				t.Errorf("%s trusts %+v, %v", name, last, err)
			}
		}
		if _, _, err := there.Update(document(t, a), ""); !errors.Is(err, api.SignatureInvalid) {
			t.Errorf("who missed it follows: %v", err)
		}
		if err := errors.Join(connects(t, a, second), connects(t, a, first, second)); err != nil {
			t.Error(err)
		}
		if err := connects(t, a, first); err == nil || !strings.Contains(err.Error(), "join with a new token and --rejoin") {
			t.Errorf("who missed it is told %v", err)
		}
	}
	step(t, a.Stage) // and once more
	if err := errors.Join(connects(t, a, second), connects(t, a, a.Pin())); err != nil {
		t.Error(err)
	}
}

// Field case: a bundle of the genuine CA and an attacker's. A signing key alone,
// which is used all day, makes no CA; only a CA does.
func TestStolenSigningKeyBringsNoCA(t *testing.T) {
	a, evil := open(t, t.TempDir()), open(t, t.TempDir())
	there := joined(t, a, a.Pin())
	theirs := evil.TrustDocument("")
	step(t, evil.Stage)
	staged := evil.TrustDocument("")
	for name, cross := range map[string][]string{
		"nothing": nil, "itself": theirs.CAs, "another of theirs": staged.CrossCertificates, "our CA": a.TrustDocument("").CAs,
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
		for _, follow := range []func() (seal.TrustStore, api.TrustDocument, error){
			func() (seal.TrustStore, api.TrustDocument, error) { return there.Update(e, "") },
			func() (seal.TrustStore, api.TrustDocument, error) { return seal.OpenTrust(e, "", a.Pin()) },
		} {
			if got, _, err := follow(); err != nil || !slices.Equal(got.Pins(), there.Pins()) || len(got.Keys) != 1 {
				t.Errorf("vouched for by %s: it trusts %v, %v", name, got.Pins(), err)
			}
		}
	}
}

// A step that cannot be stored is none.
func TestStepWithoutDisk(t *testing.T) {
	dir := t.TempDir()
	a := open(t, dir)
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	if staged, err := a.Stage(); staged || err == nil || a.State().Generation != 1 {
		t.Errorf("staged without a folder: %v, %v", staged, err)
	}
	if _, err := os.Stat(filepath.Join(dir, "keys.json")); err == nil {
		t.Error("there is a file")
	}
}
