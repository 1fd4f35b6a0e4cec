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

// The vectors are for those who write another agent or server (PROTOCOL.md
// section 3.6). Here our code must say of each what the file says; e2e asks a
// program that shares no code with ours.
var update = flag.Bool("update", false, "write schema/vectors anew")

// vectors are the cases of a file of schema/vectors, which fresh makes anew.
func vectors[C any](t testing.TB, name string, fresh func() []C) []C {
	t.Helper()
	path := "../../schema/vectors/" + name
	if *update && fresh != nil {
		var text bytes.Buffer
		to := json.NewEncoder(&text)
		to.SetEscapeHTML(false)
		to.SetIndent("", "  ")
		if err := errors.Join(to.Encode(fresh()), os.WriteFile(path, text.Bytes(), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	var cases []C
	from := json.NewDecoder(bytes.NewReader(text))
	from.DisallowUnknownFields()
	if err := from.Decode(&cases); err != nil || len(cases) < 2 {
		t.Fatalf("%s: %d cases, %v", path, len(cases), err)
	}
	return cases
}

// stale is how to mend a vector that our code disagrees with on purpose.
const stale = "if the form has changed on purpose: go test ./api/seal -run Vectors -update"

// hexed is written as hex digits.
type hexed []byte

func (h hexed) MarshalText() ([]byte, error) { return []byte(hex.EncodeToString(h)), nil }

func (h *hexed) UnmarshalText(text []byte) (err error) {
	*h, err = hex.DecodeString(string(text))
	return err
}

// count is 32 bytes that count from first: private keys that anybody can type.
func count(first byte) hexed {
	key := make(hexed, 32)
	for i := range key {
		key[i] = first + byte(i)
	}
	return key
}

var (
	signingSeed  = count(0x00)
	identitySeed = count(0x20)
	sealingKey   = count(0x40)
	casKey       = count(0x60)
	nextCAsKey   = count(0x80)
)

const (
	vectorNode    = "node_01a22bba-1328-764b-991e-dc64ef992dc6"
	vectorCommand = "cmd_01a22bba-908c-70b8-acad-0e2b9a5e60d3"
	vectorSeq     = 1796029976715
)

func signerOf(seed hexed) Signer {
	private := ed25519.NewKeyFromSeed(seed)
	return Signer{ID: KeyID(publicOf(seed)), Private: private}
}

func publicOf(seed hexed) ed25519.PublicKey {
	return ed25519.NewKeyFromSeed(seed).Public().(ed25519.PublicKey)
}

// refusedAs reports whether err is the refusal that a case names; "" is none.
func refusedAs(err error, code api.Code) bool {
	return err == nil && code == "" || code != "" && errors.Is(err, code)
}

type envelopeCase struct {
	Name      string       `json:"name"`
	Seed      hexed        `json:"seed"`
	PublicKey hexed        `json:"public_key"`
	Tag       Tag          `json:"tag"`
	NodeID    string       `json:"node_id"`
	Input     hexed        `json:"input,omitempty"`
	Envelope  api.Envelope `json:"envelope"`
	Refused   api.Code     `json:"refused,omitempty"`
}

func freshEnvelopes() []envelopeCase {
	right := func(name string, tag Tag, data string) envelopeCase {
		return envelopeCase{
			Name: name, Seed: signingSeed, PublicKey: hexed(publicOf(signingSeed)), Tag: tag, NodeID: vectorNode,
			Input:    append(hexed(DocumentInfo(tag, vectorNode, vectorSeq)), data...),
			Envelope: signerOf(signingSeed).Sign(tag, vectorNode, vectorSeq, []byte(data)),
		}
	}
	good := right("a command", TagCommand, `{"id":"`+vectorCommand+`","kind":"restart","text":"Grüß \u003cGott\u003e"}`)
	cases := []envelopeCase{
		good,
		right("a config", TagConfig, `{"digest":"5a1f3b0c9d2e4f60","tier":1,"servers":["https://beckon.example.com:8443"]}`),
		right("the word that a node is out", TagRevoked, `{}`),
	}
	rights := len(cases)
	for name, change := range map[string]func(*envelopeCase){
		"for another node":                      func(c *envelopeCase) { c.NodeID = vectorNode[:len(vectorNode)-1] + "7" },
		"of another type":                       func(c *envelopeCase) { c.Tag = TagTrust },
		"with the next seq":                     func(c *envelopeCase) { c.Envelope.Seq++ },
		"with data that was read and rewritten": func(c *envelopeCase) { c.Envelope.Data = strings.ReplaceAll(c.Envelope.Data, `\u003c`, "<") },
		"under an unknown key":                  func(c *envelopeCase) { c.Envelope.Key = KeyID(publicOf(identitySeed)) },
	} {
		bad := good
		bad.Name, bad.Input, bad.Refused = name, nil, api.SignatureInvalid
		change(&bad)
		cases = append(cases, bad)
	}
	slices.SortFunc(cases[rights:], func(a, b envelopeCase) int { return bytes.Compare([]byte(a.Name), []byte(b.Name)) })
	return cases
}

func TestEnvelopeVectors(t *testing.T) {
	for _, c := range vectors(t, "envelope.json", freshEnvelopes) {
		public := ed25519.PublicKey(c.PublicKey)
		err := Verify(c.Envelope, c.Tag, c.NodeID, Keys{KeyID(public): public})
		input := signingInput(c.Tag, c.NodeID, c.Envelope.Seq, []byte(c.Envelope.Data))
		if !refusedAs(err, c.Refused) || err == nil && !bytes.Equal(input, c.Input) || !public.Equal(publicOf(c.Seed)) {
			t.Errorf("%s: %v; %s", c.Name, err, stale)
		}
	}
}

type trustCase struct {
	Name     string       `json:"name"`
	Pin      Pin          `json:"pin"`
	NodeID   string       `json:"node_id"`
	Envelope api.Envelope `json:"envelope"`
	Trusts   []Pin        `json:"trusts,omitempty"` // the CAs that are taken from it
	Refused  api.Code     `json:"refused,omitempty"`
}

type issuer func(name string, of any, parent *x509.Certificate, change func(c *x509.Certificate)) *x509.Certificate

// issuing issues certificates with a CA's key.
func issuing(t *testing.T, raw hexed) (public any, issue issuer) {
	key, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), raw)
	if err != nil {
		t.Fatal(err)
	}
	return key.Public(), func(name string, of any, parent *x509.Certificate, change func(c *x509.Certificate)) *x509.Certificate {
		template := &x509.Certificate{
			SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: name},
			NotBefore: time.Unix(vectorSeq/1000, 0), NotAfter: time.Unix(vectorSeq/1000, 0).AddDate(20, 0, 0),
		}
		change(template)
		if parent == nil {
			parent = template
		}
		der, err := x509.CreateCertificate(nil, template, parent, of, key) // without random bytes ECDSA signs the same each time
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

// freshCertificates are a CA, a signer's certificate and one of another usage.
func freshCertificates(t *testing.T) (ca, signer, other *x509.Certificate) {
	public, issue := issuing(t, casKey)
	ca = issue("Beckon CA", public, nil, asCA)
	signer = issue("Beckon signing", publicOf(signingSeed), ca, asSigner)
	other = issue(vectorNode, publicOf(identitySeed), ca, func(c *x509.Certificate) {
		c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	})
	return ca, signer, other
}

func freshTrust(t *testing.T) []trustCase {
	ca, signing, node := freshCertificates(t)
	sealing, err := ecdh.X25519().NewPrivateKey(sealingKey)
	if err != nil {
		t.Fatal(err)
	}
	document := func(seed hexed, certificate *x509.Certificate, change func(*api.TrustDocument)) api.Envelope {
		doc := api.TrustDocument{
			Generation: 1, CAs: []string{EncodeCertificate(ca)}, SigningCertificates: []string{EncodeCertificate(certificate)},
			SealingKeys: [][]byte{sealing.PublicKey().Bytes()}, Nonce: "0123456789abcdef", ServerTime: time.UnixMilli(vectorSeq).UTC(),
		}
		if change != nil {
			change(&doc)
		}
		data, err := json.Marshal(doc)
		if err != nil {
			t.Fatal(err)
		}
		return signerOf(seed).Sign(TagTrust, "", vectorSeq, data)
	}
	good := document(signingSeed, signing, nil)
	public, issue := issuing(t, nextCAsKey)
	next := issue("Beckon CA 2", public, nil, asCA)
	certified := issue("Beckon signing", publicOf(signingSeed), next, asSigner)
	_, issueOld := issuing(t, casKey)
	cross := issueOld("Beckon CA 2", public, ca, asCA)
	rotating := func(vouched *x509.Certificate) api.Envelope {
		return document(signingSeed, signing, func(doc *api.TrustDocument) {
			doc.Generation, doc.CrossCertificates = 2, []string{EncodeCertificate(vouched)}
			doc.CAs = append([]string{EncodeCertificate(next)}, doc.CAs...)
			doc.SigningCertificates = append([]string{EncodeCertificate(certified)}, doc.SigningCertificates...)
		})
	}
	return []trustCase{
		{Name: "for nobody yet", Pin: PinOf(ca), Envelope: good, Trusts: []Pin{PinOf(ca)}},
		{Name: "in a rotation, by the old pin", Pin: PinOf(ca), Envelope: rotating(cross), Trusts: []Pin{PinOf(next), PinOf(ca)}},
		{Name: "in a rotation, by the new pin", Pin: PinOf(next), Envelope: rotating(cross), Trusts: []Pin{PinOf(next)}},
		{Name: "with a CA that vouches for itself", Pin: PinOf(ca), Envelope: rotating(next), Trusts: []Pin{PinOf(ca)}},
		{Name: "under another pin", Pin: PinOf(signing), Envelope: good, Refused: api.SignatureInvalid},
		{Name: "for nobody, taken by a node", Pin: PinOf(ca), NodeID: vectorNode, Envelope: good, Refused: api.SignatureInvalid},
		{Name: "signed by a node that poses as the signer", Pin: PinOf(ca), Envelope: document(identitySeed, node, nil), Refused: api.SignatureInvalid},
	}
}

func TestTrustVectors(t *testing.T) {
	for _, c := range vectors(t, "trust.json", func() []trustCase { return freshTrust(t) }) {
		trusted, _, err := OpenTrust(c.Envelope, c.NodeID, c.Pin)
		if !refusedAs(err, c.Refused) || err == nil && !slices.Equal(trusted.Pins(), c.Trusts) {
			t.Errorf("%s: it trusts %v, %v; %s", c.Name, trusted.Pins(), err, stale)
		}
	}
}

type sealCase struct {
	Name       string   `json:"name"`
	PrivateKey hexed    `json:"private_key"`
	PublicKey  hexed    `json:"public_key"`
	KeyID      string   `json:"key_id"`
	Tag        Tag      `json:"tag,omitempty"`
	NodeID     string   `json:"node_id,omitempty"`
	Seq        int64    `json:"seq,omitempty"`
	CommandID  string   `json:"command_id,omitempty"`
	Pin        Pin      `json:"pin,omitempty"`
	Info       hexed    `json:"info"`
	Ephemeral  hexed    `json:"ephemeral_private_key"`
	Plaintext  string   `json:"plaintext"`
	Sealed     []byte   `json:"sealed"`
	Refused    api.Code `json:"refused,omitempty"`
}

// info is made anew from what the case says it is for.
func (c sealCase) info() Info {
	switch {
	case c.Pin != "":
		return JoinInfo(c.Pin)
	case c.CommandID != "":
		return CommandInfo(c.NodeID, c.CommandID)
	}
	return DocumentInfo(c.Tag, c.NodeID, c.Seq)
}

func freshSeals(t *testing.T) []sealCase {
	key, err := ecdh.X25519().NewPrivateKey(sealingKey)
	if err != nil {
		t.Fatal(err)
	}
	ca, _, _ := freshCertificates(t)
	cases := []sealCase{
		{Name: "beside a command", Tag: TagCommand, NodeID: vectorNode, CommandID: vectorCommand, Plaintext: `{"PASSWORD":"Grüße"}`},
		{Name: "in the data of an envelope", Tag: TagTrust, NodeID: vectorNode, Seq: vectorSeq, Plaintext: `{"sets":[]}`},
		{Name: "the body of a join", Pin: PinOf(ca), Plaintext: `{"token":"bkn_join_aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"}`},
		{Name: "nothing", Tag: TagCommand, NodeID: vectorNode, CommandID: vectorCommand},
	}
	for i := range cases {
		c := &cases[i]
		c.PrivateKey, c.PublicKey, c.KeyID, c.Info = sealingKey, key.PublicKey().Bytes(), KeyID(key.PublicKey()), hexed(c.info())
		// The same random bytes twice: once to see the ephemeral key, once to use it.
		cryptotest.SetGlobalRandom(t, uint64(i))
		ephemeral, err := ecdh.X25519().GenerateKey(nil)
		if err != nil {
			t.Fatal(err)
		}
		cryptotest.SetGlobalRandom(t, uint64(i))
		if c.Sealed, err = Seal(key.PublicKey(), c.info(), []byte(c.Plaintext)); err != nil || !bytes.HasPrefix(c.Sealed, ephemeral.PublicKey().Bytes()) {
			t.Fatalf("the seal was made with another ephemeral key: %v", err)
		}
		c.Ephemeral = ephemeral.Bytes()
	}
	moved := cases[0]
	moved.Name, moved.CommandID, moved.Refused = "moved to another command", vectorCommand[:len(vectorCommand)-1]+"4", api.Invalid
	moved.Info = hexed(moved.info())
	return append(cases, moved)
}

func TestSealVectors(t *testing.T) {
	for _, c := range vectors(t, "seal.json", func() []sealCase { return freshSeals(t) }) {
		key, err := ecdh.X25519().NewPrivateKey(c.PrivateKey)
		if err != nil {
			t.Fatal(err)
		}
		plaintext, err := Open(key, c.info(), c.Sealed)
		if !refusedAs(err, c.Refused) || err == nil && string(plaintext) != c.Plaintext {
			t.Errorf("%s: %s, %v; %s", c.Name, plaintext, err, stale)
		}
		if !bytes.Equal(c.info(), c.Info) || !bytes.Equal(key.PublicKey().Bytes(), c.PublicKey) || KeyID(key.PublicKey()) != c.KeyID {
			t.Errorf("%s: info, public key or key id are others; %s", c.Name, stale)
		}
	}
}

type approvalCase struct {
	Typed     string       `json:"typed"`
	Code      ApprovalCode `json:"code,omitempty"`
	PublicKey hexed        `json:"public_key,omitempty"`
	Salt      hexed        `json:"salt,omitempty"`
	Hash      hexed        `json:"hash,omitempty"`
	Refused   api.Code     `json:"refused,omitempty"`
}

func freshApprovals() (cases []approvalCase) {
	for typed, seed := range map[string]hexed{"K7QF-2M9X": identitySeed, " k7qf2m9x": signingSeed, "oiL0 – tuvw": identitySeed} {
		code, _ := ParseApprovalCode(typed)
		identity := publicOf(seed)
		salt := sha256.Sum256(append([]byte("beckon-approval:v1"), spki(identity)...))
		cases = append(cases, approvalCase{Typed: typed, Code: code, PublicKey: hexed(identity), Salt: salt[:], Hash: code.Hash(identity)})
	}
	cases = append(cases, approvalCase{Typed: "K7QF-2M9", Refused: api.Invalid}, approvalCase{Typed: "K7QF-2M9*", Refused: api.Invalid})
	slices.SortFunc(cases, func(a, b approvalCase) int { return bytes.Compare([]byte(a.Typed), []byte(b.Typed)) })
	return cases
}

func TestApprovalVectors(t *testing.T) {
	for _, c := range vectors(t, "approval.json", freshApprovals) {
		code, err := ParseApprovalCode(c.Typed)
		if !refusedAs(err, c.Refused) || code != c.Code || err == nil && !code.Matches(ed25519.PublicKey(c.PublicKey), c.Hash) {
			t.Errorf("%q: %s, %v; %s", c.Typed, code, err, stale)
		}
	}
}
