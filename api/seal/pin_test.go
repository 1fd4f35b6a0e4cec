package seal_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"math/big"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// newCA generates a self-signed CA certificate.
func newCA(t *testing.T) *x509.Certificate {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), NotBefore: time.Unix(1, 0), NotAfter: time.Unix(1<<32, 0),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	c, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// joinPairs inserts s between each pair of hex digits in text.
func joinPairs(text, s string) string {
	var pairs []string
	for i := 0; i < len(text); i += 2 {
		pairs = append(pairs, text[i:i+2])
	}
	return strings.Join(pairs, s)
}

// Users copy pins from openssl, browsers, email and scripts, in different
// formats.
func TestParsePinAcceptsCommonFormats(t *testing.T) {
	want := seal.PinOf(newCA(t))
	lower := string(want)
	upper := strings.ToUpper(lower)
	for name, text := range map[string]string{
		"lower":              lower,
		"upper":              upper,
		"colons":             joinPairs(lower, ":"),
		"upper and colons":   joinPairs(upper, ":"),
		"spaces":             joinPairs(upper, " "),
		"tabs":               joinPairs(lower, "\t"),
		"two lines":          lower[:32] + "\n" + lower[32:],
		"prefix":             "sha256:" + lower,
		"upper prefix":       "SHA256:" + upper,
		"prefix with dash":   "SHA-256: " + joinPairs(upper, ":"),
		"openssl":            "SHA256 Fingerprint=" + joinPairs(upper, ":"),
		"newer openssl":      "sha256 Fingerprint=" + joinPairs(upper, ":") + "\n",
		"line break":         lower + "\n",
		"CRLF":               lower + "\r\n",
		"surrounding spaces": "  " + lower + " \t",
	} {
		if got, err := seal.ParsePin(text); err != nil || got != want {
			t.Errorf("%s: ParsePin() = %q, %v; want %q", name, got, err, want)
		}
	}
}

func TestParsePinRejectsMalformedInput(t *testing.T) {
	ca := newCA(t)
	valid := string(seal.PinOf(ca))
	sum := sha256.Sum256(ca.Raw)
	for name, text := range map[string]string{
		"empty":         "",
		"blank":         " \r\n",
		"prefix alone":  "sha256:",
		"SHA-1":         valid[:40],
		"MD5":           valid[:32],
		"63 digits":     valid[:63],
		"65 digits":     valid + "0",
		"66 digits":     valid + "00",
		"twice":         valid + valid,
		"base64":        base64.StdEncoding.EncodeToString(sum[:]),
		"base64 prefix": "sha256/" + base64.StdEncoding.EncodeToString(sum[:]),
		"not hex":       "g" + valid[1:],
		"0x":            "0x" + valid,
		"SHA-1 prefix":  "sha1:" + valid[:40],
		"wrong prefix":  "sha1:" + valid,
		"dashes":        joinPairs(valid, "-"),
		"a certificate": seal.EncodeCertificate(ca),
	} {
		got, err := seal.ParsePin(text)
		if !errors.Is(err, api.Invalid) || got != "" || !strings.Contains(err.Error(), "64 hex digits") {
			t.Errorf("%s: ParsePin() = %q, %v; want an Invalid error describing the format", name, got, err)
		}
	}
}

func TestVerifyTrustDocumentRejectsWrongPinOrMalformedDocument(t *testing.T) {
	ca := newCA(t)
	signer, _ := newSigner(t)
	data, err := json.Marshal(api.TrustDocument{Generation: 1, CAs: []string{seal.EncodeCertificate(ca)}})
	if err != nil {
		t.Fatal(err)
	}
	key := sha256.Sum256(ca.RawSubjectPublicKeyInfo)
	for name, pin := range map[string]seal.Pin{
		"public key pin": seal.Pin(hex.EncodeToString(key[:])), "other CA": seal.PinOf(newCA(t)), "none": "",
	} {
		_, _, err := seal.VerifyTrustDocument(signer.Sign(seal.TagTrust, "", 1, data), "", pin)
		if !errors.Is(err, api.SignatureInvalid) {
			t.Errorf("%s: VerifyTrustDocument() = %v, want SignatureInvalid", name, err)
		}
	}
	for _, text := range []string{"", "{", "[]", `{"cas": 7}`} {
		_, _, err := seal.VerifyTrustDocument(signer.Sign(seal.TagTrust, "", 1, []byte(text)), "", seal.PinOf(ca))
		if !errors.Is(err, api.SignatureInvalid) {
			t.Errorf("VerifyTrustDocument(%q) = %v, want SignatureInvalid", text, err)
		}
	}
}

func TestPinMatchesOpenSSL(t *testing.T) {
	testenv.SkipIfShort(t)
	ca := newCA(t)
	cmd := exec.CommandContext(t.Context(), "openssl", "x509", "-noout", "-fingerprint", "-sha256")
	cmd.Stdin = strings.NewReader(seal.EncodeCertificate(ca))
	out, err := cmd.Output()
	if err != nil {
		testenv.SkipOrFailInCI(t, "install openssl: "+err.Error())
	}
	if got, err := seal.ParsePin(string(out)); err != nil || got != seal.PinOf(ca) {
		t.Errorf("ParsePin(%q) = %q, %v; want %q", out, got, err, seal.PinOf(ca))
	}
}

func TestParseCertificateRequiresExactlyOne(t *testing.T) {
	text := seal.EncodeCertificate(newCA(t))
	if _, err := seal.ParseCertificate(text + "\n"); err != nil {
		t.Error(err)
	}
	for name, bad := range map[string]string{
		"empty": "", "two": text + text, "trailing data": text + "x", "truncated": text[:len(text)/2],
		"wrong block type": strings.ReplaceAll(text, "CERTIFICATE", "PUBLIC KEY"),
	} {
		if _, err := seal.ParseCertificate(bad); err == nil {
			t.Errorf("%s: ParseCertificate() succeeded, want error", name)
		}
	}
}
