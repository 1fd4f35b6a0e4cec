package seal

import (
	"bytes"
	"crypto/ecdh"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/hex"
	"encoding/json"
	"errors"
	"flag"
	"math/big"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// The files in schema/vectors are for authors of other implementations. These
// tests check them against this package; check.py verifies them independently.
// See PROTOCOL.md, "Test vectors".
var update = flag.Bool("update", false, "write the files in schema/vectors; commit only new ones")

// loadVectors returns the cases in the named vector file. With -update, it
// first rewrites the file from generate, if that is not nil.
func loadVectors[C any](t testing.TB, name string, generate func() []C) []C {
	t.Helper()
	path := "../../schema/vectors/" + name
	if *update && generate != nil {
		var buf bytes.Buffer
		enc := json.NewEncoder(&buf)
		enc.SetEscapeHTML(false)
		enc.SetIndent("", "  ")
		if err := errors.Join(enc.Encode(generate()), os.WriteFile(path, buf.Bytes(), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	var cases []C
	dec := json.NewDecoder(bytes.NewReader(data))
	dec.DisallowUnknownFields()
	if err := dec.Decode(&cases); err != nil || len(cases) < 2 {
		t.Fatalf("%s: decoded %d cases, error %v; want at least 2", path, len(cases), err)
	}
	return cases
}

// formatHint is appended to failure messages.
const formatHint = "existing formats must not change; see docs/compatibility.md"

// hexBytes is a byte slice that is hex-encoded in JSON.
type hexBytes []byte

func (h hexBytes) MarshalText() ([]byte, error) { return []byte(hex.EncodeToString(h)), nil }

func (h *hexBytes) UnmarshalText(text []byte) (err error) {
	*h, err = hex.DecodeString(string(text))
	return err
}

// sequentialKey returns an easily reproduced private key: 32 consecutive byte
// values starting at first.
func sequentialKey(first byte) hexBytes {
	key := make(hexBytes, 32)
	for i := range key {
		key[i] = first + byte(i)
	}
	return key
}

var (
	signingSeed  = sequentialKey(0x00)
	identitySeed = sequentialKey(0x20)
	sealingKey   = sequentialKey(0x40)
	caKey        = sequentialKey(0x60)
	nextCAKey    = sequentialKey(0x80)
)

const (
	vectorNode    = "node_01a22bba-1328-764b-991e-dc64ef992dc6"
	vectorCommand = "cmd_01a22bba-908c-70b8-acad-0e2b9a5e60d3"
	vectorSeq     = 1796029976715
)

func signerFromSeed(seed hexBytes) Signer {
	private := ed25519.NewKeyFromSeed(seed)
	return Signer{ID: KeyID(publicKeyFromSeed(seed)), Private: private}
}

func publicKeyFromSeed(seed hexBytes) ed25519.PublicKey {
	return ed25519.NewKeyFromSeed(seed).Public().(ed25519.PublicKey)
}

// hasCode reports whether err has the given code, or is nil if code is empty.
func hasCode(err error, code api.Code) bool {
	return err == nil && code == "" || code != "" && errors.Is(err, code)
}

type envelopeCase struct {
	Name      string       `json:"name"`
	Seed      hexBytes     `json:"seed"`
	PublicKey hexBytes     `json:"public_key"`
	Tag       Tag          `json:"tag"`
	NodeID    string       `json:"node_id"`
	Input     hexBytes     `json:"input,omitempty"`
	Envelope  api.Envelope `json:"envelope"`
	Error     api.Code     `json:"error,omitempty"`
}

func generateEnvelopes() []envelopeCase {
	validCase := func(name string, tag Tag, data string) envelopeCase {
		return envelopeCase{
			Name: name, Seed: signingSeed, PublicKey: hexBytes(publicKeyFromSeed(signingSeed)),
			Tag: tag, NodeID: vectorNode,
			Input:    append(hexBytes(DocumentInfo(tag, vectorNode, vectorSeq)), data...),
			Envelope: signerFromSeed(signingSeed).Sign(tag, vectorNode, vectorSeq, []byte(data)),
		}
	}
	valid := validCase("command", TagCommand,
		`{"id":"`+vectorCommand+`","kind":"restart","text":"Grüß \u003cGott\u003e"}`)
	cases := []envelopeCase{
		valid,
		validCase("config", TagConfig,
			`{"digest":"5a1f3b0c9d2e4f60","tier":1,"servers":["https://beckon.example.com:8443"]}`),
		validCase("revocation", TagRevoked, `{}`),
	}
	numValid := len(cases)
	for name, mutate := range map[string]func(*envelopeCase){
		"wrong node":   func(c *envelopeCase) { c.NodeID = vectorNode[:len(vectorNode)-1] + "7" },
		"wrong tag":    func(c *envelopeCase) { c.Tag = TagTrust },
		"modified seq": func(c *envelopeCase) { c.Envelope.Seq++ },
		"re-encoded data": func(c *envelopeCase) {
			c.Envelope.Data = strings.ReplaceAll(c.Envelope.Data, `\u003c`, "<")
		},
		"unknown key": func(c *envelopeCase) { c.Envelope.Key = KeyID(publicKeyFromSeed(identitySeed)) },
	} {
		bad := valid
		bad.Name, bad.Input, bad.Error = name, nil, api.SignatureInvalid
		mutate(&bad)
		cases = append(cases, bad)
	}
	slices.SortFunc(cases[numValid:], func(a, b envelopeCase) int {
		return bytes.Compare([]byte(a.Name), []byte(b.Name))
	})
	return cases
}

func TestEnvelopeVectors(t *testing.T) {
	for _, c := range loadVectors(t, "envelope.json", generateEnvelopes) {
		public := ed25519.PublicKey(c.PublicKey)
		err := Verify(c.Envelope, c.Tag, c.NodeID, Keys{KeyID(public): public})
		input := signingInput(c.Tag, c.NodeID, c.Envelope.Seq, []byte(c.Envelope.Data))
		if !hasCode(err, c.Error) || err == nil && !bytes.Equal(input, c.Input) ||
			!public.Equal(publicKeyFromSeed(c.Seed)) {
			t.Errorf("%s: Verify() = %v, want error %q and matching bytes; %s", c.Name, err, c.Error, formatHint)
		}
	}
}

type trustCase struct {
	Name        string       `json:"name"`
	Pin         Pin          `json:"pin"`
	NodeID      string       `json:"node_id"`
	Envelope    api.Envelope `json:"envelope"`
	TrustedPins []Pin        `json:"trusted_pins,omitempty"` // pins of the CAs that must be accepted
	Error       api.Code     `json:"error,omitempty"`
}

type issuer func(
	name string, publicKey any, parent *x509.Certificate, mutate func(c *x509.Certificate),
) *x509.Certificate

// newIssuer returns the public key for a raw P-256 CA key, and a function that
// signs certificates with it.
func newIssuer(t *testing.T, raw hexBytes) (public any, issue issuer) {
	key, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), raw)
	if err != nil {
		t.Fatal(err)
	}
	return key.Public(), func(
		name string, publicKey any, parent *x509.Certificate, mutate func(c *x509.Certificate),
	) *x509.Certificate {
		template := &x509.Certificate{
			SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: name},
			NotBefore: time.Unix(vectorSeq/1000, 0), NotAfter: time.Unix(vectorSeq/1000, 0).AddDate(20, 0, 0),
		}
		mutate(template)
		if parent == nil {
			parent = template
		}
		// A nil random source makes ECDSA deterministic.
		der, err := x509.CreateCertificate(nil, template, parent, publicKey, key)
		if err != nil {
			t.Fatal(err)
		}
		c, err := x509.ParseCertificate(der)
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
}

func asCA(c *x509.Certificate) {
	c.IsCA, c.BasicConstraintsValid, c.KeyUsage = true, true, x509.KeyUsageCertSign
}

func asSigner(c *x509.Certificate) {
	usage, err := asn1.Marshal([]asn1.ObjectIdentifier{SignerUsage})
	if err != nil {
		panic(err)
	}
	c.ExtraExtensions = []pkix.Extension{{Id: asn1.ObjectIdentifier{2, 5, 29, 37}, Critical: true, Value: usage}}
}

// generateCertificates returns a CA, a signing certificate and a node
// certificate.
func generateCertificates(t *testing.T) (ca, signer, node *x509.Certificate) {
	public, issue := newIssuer(t, caKey)
	ca = issue("Beckon CA", public, nil, asCA)
	signer = issue("Beckon signing", publicKeyFromSeed(signingSeed), ca, asSigner)
	node = issue(vectorNode, publicKeyFromSeed(identitySeed), ca, func(c *x509.Certificate) {
		c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	})
	return ca, signer, node
}

func generateTrust(t *testing.T) []trustCase {
	ca, signing, node := generateCertificates(t)
	sealing, err := ecdh.X25519().NewPrivateKey(sealingKey)
	if err != nil {
		t.Fatal(err)
	}
	document := func(seed hexBytes, certificate *x509.Certificate, mutate func(*api.TrustDocument)) api.Envelope {
		doc := api.TrustDocument{
			Generation:          1,
			CAs:                 []string{EncodeCertificate(ca)},
			SigningCertificates: []string{EncodeCertificate(certificate)},
			SealingKeys:         [][]byte{sealing.PublicKey().Bytes()},
			Nonce:               "0123456789abcdef",
			ServerTime:          time.UnixMilli(vectorSeq).UTC(),
		}
		if mutate != nil {
			mutate(&doc)
		}
		data, err := json.Marshal(doc)
		if err != nil {
			t.Fatal(err)
		}
		return signerFromSeed(seed).Sign(TagTrust, "", vectorSeq, data)
	}
	valid := document(signingSeed, signing, nil)
	public, issue := newIssuer(t, nextCAKey)
	next := issue("Beckon CA 2", public, nil, asCA)
	nextSigning := issue("Beckon signing", publicKeyFromSeed(signingSeed), next, asSigner)
	_, issueOld := newIssuer(t, caKey)
	cross := issueOld("Beckon CA 2", public, ca, asCA)
	rotating := func(crossCert *x509.Certificate) api.Envelope {
		return document(signingSeed, signing, func(doc *api.TrustDocument) {
			doc.Generation, doc.CrossCertificates = 2, []string{EncodeCertificate(crossCert)}
			doc.CAs = append([]string{EncodeCertificate(next)}, doc.CAs...)
			doc.SigningCertificates = append([]string{EncodeCertificate(nextSigning)}, doc.SigningCertificates...)
		})
	}
	return []trustCase{
		{Name: "anonymous", Pin: PinOf(ca), Envelope: valid, TrustedPins: []Pin{PinOf(ca)}},
		{
			Name:        "rotation, old pin",
			Pin:         PinOf(ca),
			Envelope:    rotating(cross),
			TrustedPins: []Pin{PinOf(next), PinOf(ca)},
		},
		{Name: "rotation, new pin", Pin: PinOf(next), Envelope: rotating(cross), TrustedPins: []Pin{PinOf(next)}},
		{
			Name:        "self-signed cross certificate",
			Pin:         PinOf(ca),
			Envelope:    rotating(next),
			TrustedPins: []Pin{PinOf(ca)},
		},
		{Name: "wrong pin", Pin: PinOf(signing), Envelope: valid, Error: api.SignatureInvalid},
		{
			Name:     "anonymous document verified as a node",
			Pin:      PinOf(ca),
			NodeID:   vectorNode,
			Envelope: valid,
			Error:    api.SignatureInvalid,
		},
		{
			Name:     "signed with a node key",
			Pin:      PinOf(ca),
			Envelope: document(identitySeed, node, nil),
			Error:    api.SignatureInvalid,
		},
	}
}

func TestTrustVectors(t *testing.T) {
	for _, c := range loadVectors(t, "trust.json", func() []trustCase { return generateTrust(t) }) {
		trusted, _, err := VerifyTrustDocument(c.Envelope, c.NodeID, c.Pin)
		if !hasCode(err, c.Error) || err == nil && !slices.Equal(trusted.Pins(), c.TrustedPins) {
			t.Errorf("%s: VerifyTrustDocument() = %v, %v; want %v, error %q; %s",
				c.Name, trusted.Pins(), err, c.TrustedPins, c.Error, formatHint)
		}
	}
}

type sealCase struct {
	Name       string   `json:"name"`
	PrivateKey hexBytes `json:"private_key"`
	PublicKey  hexBytes `json:"public_key"`
	KeyID      string   `json:"key_id"`
	Tag        Tag      `json:"tag,omitempty"`
	NodeID     string   `json:"node_id,omitempty"`
	Seq        int64    `json:"seq,omitempty"`
	CommandID  string   `json:"command_id,omitempty"`
	Pin        Pin      `json:"pin,omitempty"`
	Info       hexBytes `json:"info"`
	Ephemeral  hexBytes `json:"ephemeral_private_key"`
	Plaintext  string   `json:"plaintext"`
	Sealed     []byte   `json:"sealed"`
	Error      api.Code `json:"error,omitempty"`
}

// info derives the HPKE info from the case's context fields.
func (c sealCase) info() Info {
	switch {
	case c.Pin != "":
		return JoinInfo(c.Pin)
	case c.CommandID != "":
		return CommandInfo(c.NodeID, c.CommandID)
	}
	return DocumentInfo(c.Tag, c.NodeID, c.Seq)
}

func generateSeals(t *testing.T) []sealCase {
	key, err := ecdh.X25519().NewPrivateKey(sealingKey)
	if err != nil {
		t.Fatal(err)
	}
	ca, _, _ := generateCertificates(t)
	cases := []sealCase{
		{
			Name:      "command secrets",
			Tag:       TagCommand,
			NodeID:    vectorNode,
			CommandID: vectorCommand,
			Plaintext: `{"PASSWORD":"Grüße"}`,
		},
		{Name: "envelope data", Tag: TagTrust, NodeID: vectorNode, Seq: vectorSeq, Plaintext: `{"sets":[]}`},
		{
			Name:      "join request",
			Pin:       PinOf(ca),
			Plaintext: `{"token":"bkn_join_aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"}`,
		},
		{Name: "empty plaintext", Tag: TagCommand, NodeID: vectorNode, CommandID: vectorCommand},
	}
	for i := range cases {
		c := &cases[i]
		c.PrivateKey, c.PublicKey = sealingKey, key.PublicKey().Bytes()
		c.KeyID, c.Info = KeyID(key.PublicKey()), hexBytes(c.info())
		// Use the same seed twice: first to record the ephemeral key, then to
		// seal with it.
		cryptotest.SetGlobalRandom(t, uint64(i))
		ephemeral, err := ecdh.X25519().GenerateKey(nil)
		if err != nil {
			t.Fatal(err)
		}
		cryptotest.SetGlobalRandom(t, uint64(i))
		c.Sealed, err = Seal(key.PublicKey(), c.info(), []byte(c.Plaintext))
		if err != nil || !bytes.HasPrefix(c.Sealed, ephemeral.PublicKey().Bytes()) {
			t.Fatalf("Seal() did not use the expected ephemeral key (error: %v)", err)
		}
		c.Ephemeral = ephemeral.Bytes()
	}
	moved := cases[0]
	moved.Name, moved.Error = "moved to another command", api.Invalid
	moved.CommandID = vectorCommand[:len(vectorCommand)-1] + "4"
	moved.Info = hexBytes(moved.info())
	return append(cases, moved)
}

func TestSealVectors(t *testing.T) {
	for _, c := range loadVectors(t, "seal.json", func() []sealCase { return generateSeals(t) }) {
		key, err := ecdh.X25519().NewPrivateKey(c.PrivateKey)
		if err != nil {
			t.Fatal(err)
		}
		plaintext, err := Open(key, c.info(), c.Sealed)
		if !hasCode(err, c.Error) || err == nil && string(plaintext) != c.Plaintext {
			t.Errorf("%s: Open() = %q, %v; want %q, error %q; %s",
				c.Name, plaintext, err, c.Plaintext, c.Error, formatHint)
		}
		if !bytes.Equal(c.info(), c.Info) || !bytes.Equal(key.PublicKey().Bytes(), c.PublicKey) ||
			KeyID(key.PublicKey()) != c.KeyID {
			t.Errorf("%s: info, public key or key ID mismatch; %s", c.Name, formatHint)
		}
	}
}

type approvalCase struct {
	Input     string       `json:"input"`
	Code      ApprovalCode `json:"code,omitempty"`
	PublicKey hexBytes     `json:"public_key,omitempty"`
	Salt      hexBytes     `json:"salt,omitempty"`
	Hash      hexBytes     `json:"hash,omitempty"`
	Error     api.Code     `json:"error,omitempty"`
}

func generateApprovals() (cases []approvalCase) {
	for input, seed := range map[string]hexBytes{
		"K7QF-2M9X": identitySeed, " k7qf2m9x": signingSeed, "oiL0 – tuvw": identitySeed,
	} {
		code, _ := ParseApprovalCode(input)
		identity := publicKeyFromSeed(seed)
		salt := sha256.Sum256(append([]byte("beckon-approval:v1"), spki(identity)...))
		cases = append(cases, approvalCase{
			Input: input, Code: code, PublicKey: hexBytes(identity), Salt: salt[:], Hash: code.Hash(identity),
		})
	}
	cases = append(cases, approvalCase{Input: "K7QF-2M9", Error: api.Invalid},
		approvalCase{Input: "K7QF-2M9*", Error: api.Invalid})
	slices.SortFunc(cases, func(a, b approvalCase) int { return bytes.Compare([]byte(a.Input), []byte(b.Input)) })
	return cases
}

func TestApprovalVectors(t *testing.T) {
	for _, c := range loadVectors(t, "approval.json", generateApprovals) {
		code, err := ParseApprovalCode(c.Input)
		if !hasCode(err, c.Error) || code != c.Code ||
			err == nil && !code.Matches(ed25519.PublicKey(c.PublicKey), c.Hash) {
			t.Errorf("ParseApprovalCode(%q) = %q, %v; want %q and a matching hash; %s",
				c.Input, code, err, c.Code, formatHint)
		}
	}
}

func TestVerifyTrustDocumentHandlesAmbiguousJSON(t *testing.T) {
	valid := loadVectors[trustCase](t, "trust.json", nil)[0]
	verifyWithExtraField := func(field string) (TrustStore, error) {
		data := strings.TrimSuffix(valid.Envelope.Data, "}") + "," + field + "}"
		envelope := signerFromSeed(signingSeed).Sign(TagTrust, "", vectorSeq, []byte(data))
		store, _, err := VerifyTrustDocument(envelope, "", valid.Pin)
		return store, err
	}
	if _, err := verifyWithExtraField(`"generation":9`); !errors.Is(err, api.SignatureInvalid) {
		t.Errorf("duplicate name: VerifyTrustDocument() = %v, want SignatureInvalid", err)
	}
	if store, err := verifyWithExtraField(`"GENERATION":9`); err != nil || store.Generation != 1 {
		t.Errorf("uppercase name: generation = %d, error = %v; want 1, nil", store.Generation, err)
	}
}
