package seal_test

import (
	"crypto/ed25519"
	"encoding/hex"
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

func newSigner(t *testing.T) (seal.Signer, seal.Keys) {
	t.Helper()
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	s := seal.Signer{ID: seal.KeyID(public), Private: private}
	return s, seal.Keys{s.ID: public}
}

// A proxy that re-encodes JSON may change numbers, whitespace, order and
// escapes. The signed document is unaffected because it is embedded as a
// string.
func TestEnvelopeSurvivesRewriting(t *testing.T) {
	signer, keys := newSigner(t)
	document := "{ \"n\": 1.0, \"big\": 12345678901234567890, \"a\": 1, \"a\": 2,\r\n\t" +
		"\"text\": \"a<b>&\\u0041 \u2028 \U0001F600 \\/\" }"
	sent := signer.Sign(seal.TagCommand, "node_1", 1796126400000, []byte(document))
	encoded, err := json.Marshal(sent)
	if err != nil {
		t.Fatal(err)
	}
	for range 3 {
		var rewritten any
		if err := json.Unmarshal(encoded, &rewritten); err != nil {
			t.Fatal(err)
		}
		if encoded, err = json.MarshalIndent(rewritten, "", "\t"); err != nil {
			t.Fatal(err)
		}
	}
	var got api.Envelope
	if err := json.Unmarshal(encoded, &got); err != nil {
		t.Fatal(err)
	}
	if err := seal.Verify(got, seal.TagCommand, "node_1", keys); err != nil || got.Data != document {
		t.Fatalf("after re-encoding: Verify() = %v, Data = %s; want nil and the original document", err, got.Data)
	}
}

func TestVerifyRejectsForgedEnvelopes(t *testing.T) {
	signer, keys := newSigner(t)
	other, _ := newSigner(t)
	sent := signer.Sign(seal.TagCommand, "node_1", 7, []byte(`{"id": "cmd_1"}`))
	for name, c := range map[string]struct {
		tag    seal.Tag
		node   string
		mutate func(e *api.Envelope)
		valid  bool
	}{
		"unmodified":           {valid: true},
		"other node":           {node: "node_2"},
		"truncated node":       {node: "node_"},
		"no node":              {node: " "},
		"node length overflow": {node: strings.Repeat("n", 1<<16+6)},
		"other tag":            {tag: seal.TagTrust},
		"next seq":             {mutate: func(e *api.Envelope) { e.Seq++ }},
		"seq 0": {
			mutate: func(e *api.Envelope) { *e = signer.Sign(seal.TagCommand, "node_1", 0, []byte(e.Data)) },
		},
		"negative seq": {
			mutate: func(e *api.Envelope) { *e = signer.Sign(seal.TagCommand, "node_1", -7, []byte(e.Data)) },
		},
		"other data":    {mutate: func(e *api.Envelope) { e.Data = "[" + e.Data[1:] }},
		"appended data": {mutate: func(e *api.Envelope) { e.Data += " " }},
		"no data":       {mutate: func(e *api.Envelope) { e.Data = "" }},
		"unknown key":   {mutate: func(e *api.Envelope) { e.Key = other.ID }},
		"untrusted signer": {
			mutate: func(e *api.Envelope) { *e = other.Sign(seal.TagCommand, "node_1", 7, []byte(e.Data)) },
		},
		"untrusted signer with trusted key ID": {mutate: func(e *api.Envelope) {
			e.Signature = other.Sign(seal.TagCommand, "node_1", 7, []byte(e.Data)).Signature
		}},
		"no key":              {mutate: func(e *api.Envelope) { e.Key = "" }},
		"no signature":        {mutate: func(e *api.Envelope) { e.Signature = nil }},
		"truncated signature": {mutate: func(e *api.Envelope) { e.Signature = e.Signature[:32] }},
		"long signature":      {mutate: func(e *api.Envelope) { e.Signature = append(e.Signature[:64:64], 0) }},
	} {
		e, tag, node := sent, seal.TagCommand, "node_1"
		if c.mutate != nil {
			c.mutate(&e)
		}
		if c.tag != "" {
			tag = c.tag
		}
		if c.node != "" {
			node = strings.TrimSpace(c.node)
		}
		err := seal.Verify(e, tag, node, keys)
		if c.valid != (err == nil) || !c.valid && !errors.Is(err, api.SignatureInvalid) {
			t.Errorf("%s: Verify() = %v, want valid = %v", name, err, c.valid)
		}
	}
	if err := seal.Verify(sent, seal.TagCommand, "node_1", nil); !errors.Is(err, api.SignatureInvalid) {
		t.Errorf("Verify() with no keys = %v, want SignatureInvalid", err)
	}
}

func TestSigningInputIsUnambiguous(t *testing.T) {
	signer, keys := newSigner(t)
	e := signer.Sign(seal.TagCommand, "node_1", 7, []byte("2{}"))
	e.Data = "{}"
	if err := seal.Verify(e, seal.TagCommand, "node_12", keys); !errors.Is(err, api.SignatureInvalid) {
		t.Errorf("Verify() with a byte moved from data to node = %v, want SignatureInvalid", err)
	}
}

// Other implementations must reproduce these exact bytes. The key is from RFC
// 8032, test 1.
func TestSigningInputMatchesSpec(t *testing.T) {
	seed, err := hex.DecodeString("9d61b19deffd5a60ba844af492ec2cc44449c5697b326919703bac031cae7f60")
	if err != nil {
		t.Fatal(err)
	}
	private := ed25519.NewKeyFromSeed(seed)
	public := private.Public().(ed25519.PublicKey)
	const want = "d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a"
	if got := hex.EncodeToString(public); got != want {
		t.Fatalf("public key = %s, want %s", got, want)
	}
	input := "beckon-command:v1" + "\x00\x06" + "node_1" + "\x00\x00\x01\xa2\x31\x4a\xc1\x00" + `{"id": "cmd_1"}`
	signer := seal.Signer{ID: seal.KeyID(public), Private: private}
	e := signer.Sign(seal.TagCommand, "node_1", 0x1a2314ac100, []byte(`{"id": "cmd_1"}`))
	if !ed25519.Verify(public, []byte(input), e.Signature) {
		t.Error("signature does not cover tag, len16(node), node, seq and data")
	}
	if len(e.Key) != 16 || e.Key != seal.KeyID(public) {
		t.Errorf("Key = %q, want the 16-digit key ID", e.Key)
	}
	trust := seal.Signer{Private: private}.Sign(seal.TagTrust, "", 1, []byte("{}"))
	if !ed25519.Verify(public, []byte("beckon-trust:v1\x00\x00\x00\x00\x00\x00\x00\x00\x00\x01{}"), trust.Signature) {
		t.Error("trust signature does not cover a zero-length node ID")
	}
}
