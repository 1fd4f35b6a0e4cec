package seal

import (
	"bytes"
	"crypto/ecdh"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// refusal is what foreign bytes may cause and nothing else.
func refusal(err error) bool {
	return errors.Is(err, api.SignatureInvalid) || errors.Is(err, api.StaleSignature) || errors.Is(err, api.ClockSkew)
}

// Whatever stands in the headers of a request, its signature is taken only for
// what was signed, and in one spelling.
func FuzzVerifyRequest(f *testing.F) {
	for _, c := range vectors[requestCase](f, "request.json", nil) {
		h := c.Request.Headers
		f.Add(h["signature-input"], h["signature"], c.Request.Target, h["content-type"], h["x-agent-session"], c.Request.Body)
	}
	f.Add("beckon=();created=0;nonce=\"0123456789abcdef\";keyid=\"0123456789abcdef\";", "beckon=::", "/", "", "", []byte(nil))
	f.Add(strings.Repeat(";created=1", 1000), "beckon=:AAAA:, beckon=:AAAA:", "/x/agent/v1/heartbeat", "a\nb", "\"", []byte{0})
	good := vectors[requestCase](f, "request.json", nil)[0]
	find := func(string) (ed25519.PublicKey, error) { return ed25519.PublicKey(good.PublicKey), nil }
	f.Fuzz(func(t *testing.T, input, signature, target, kind, instance string, body []byte) {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, target, bytes.NewReader(body))
		if err != nil {
			return
		}
		r.Header = good.Request.header()
		for name, value := range map[string]string{
			api.HeaderSignatureInput: input, api.HeaderSignature: signature, "Content-Type": kind, api.HeaderAgentSession: instance,
		} {
			r.Header.Set(name, value)
		}
		_, err = VerifyRequest(r, time.Unix(good.Now, 0), find)
		if err != nil {
			if !refusal(err) {
				t.Errorf("%v", err)
			}
			return
		}
		was := good.Request.Headers
		if input != was["signature-input"] || signature != was["signature"] || signedPath(r) != good.Request.Target || r.URL.RawQuery != "" ||
			kind != was["content-type"] || instance != was["x-agent-session"] || !bytes.Equal(body, good.Request.Body) {
			t.Errorf("taken for what was signed: %q %q %q %q %q %q", input, signature, target, kind, instance, body)
		}
	})
}

func FuzzVerifyAnswer(f *testing.F) {
	all := vectors[answerCase](f, "answer.json", nil)
	for _, c := range all {
		h := c.Answer.Headers
		f.Add(c.Answer.Status, h["signature-input"], h["signature"], h["content-digest"], c.Answer.Body)
	}
	keys := Keys{all[0].KeyID: ed25519.PublicKey(all[0].PublicKey)}
	f.Fuzz(func(t *testing.T, status int, input, signature, digest string, body []byte) {
		changed := wireMessage{Status: status, Body: body, Headers: map[string]string{
			"signature-input": input, "signature": signature, "content-digest": digest,
		}}
		_, err := VerifyResponse(changed.answer(), all[0].Request.request(), keys)
		signed := slices.ContainsFunc(all, func(c answerCase) bool {
			h := c.Answer.Headers
			return c.Answer.Status == status && h["signature-input"] == input && h["signature"] == signature && bytes.Equal(c.Answer.Body, body)
		})
		_, verdict := errors.AsType[*api.Error](err)
		if verdict || err == nil && !signed {
			t.Errorf("%d %q %q %q %q: %v", status, input, signature, digest, body, err)
		}
	})
}

func FuzzOpenTrust(f *testing.F) {
	all := vectors[trustCase](f, "trust.json", nil)
	for _, c := range all {
		f.Add(c.Envelope.Data, c.Envelope.Key, []byte(c.Envelope.Signature))
	}
	f.Add(`{"cas": ["-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----"], "signing_certificates": [""]}`, "", []byte(nil))
	f.Fuzz(func(t *testing.T, data, key string, signature []byte) {
		_, _, err := OpenTrust(api.Envelope{Data: data, Seq: all[0].Envelope.Seq, Key: key, Signature: signature}, "", all[0].Pin)
		signed := slices.ContainsFunc(all, func(c trustCase) bool { return c.Refused == "" && c.Envelope.Data == data })
		if err != nil && !refusal(err) || err == nil && !signed {
			t.Errorf("%q: %v", data, err)
		}
	})
}

func FuzzOpen(f *testing.F) {
	all := vectors[sealCase](f, "seal.json", nil)
	for _, c := range all {
		f.Add([]byte(c.Info), c.Sealed)
	}
	key, err := ecdh.X25519().NewPrivateKey(all[0].PrivateKey)
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, info, sealed []byte) {
		plaintext, err := Open(key, info, sealed)
		if err != nil && (!errors.Is(err, api.Invalid) || plaintext != nil) || err == nil && len(sealed) != len(plaintext)+48 {
			t.Errorf("%x: %x, %v", sealed, plaintext, err)
		}
	})
}

func FuzzParseRecipient(f *testing.F) {
	for _, seed := range [][]byte{nil, make([]byte, 32), make([]byte, 33), bytes.Repeat([]byte{0xff}, 32), sealingKey} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		key, err := ParseRecipient(text)
		if err != nil && !errors.Is(err, api.Invalid) || err == nil && !bytes.Equal(key.Bytes(), text) {
			t.Errorf("%x: %v", text, err)
		}
	})
}

func FuzzParseApprovalCode(f *testing.F) {
	for _, seed := range []string{"", "K7QF-2M9X", "k7qf–2m9x\n", "oilu oilu", "ı7QF2M9X", "K7QF2M9\xff", strings.Repeat("-", 100)} {
		f.Add(seed)
	}
	shape := regexp.MustCompile(`^[0-9A-HJKMNP-TV-Z]{4}-[0-9A-HJKMNP-TV-Z]{4}$`)
	f.Fuzz(func(t *testing.T, typed string) {
		code, err := ParseApprovalCode(typed)
		if err != nil {
			if code != "" || !errors.Is(err, api.Invalid) {
				t.Errorf("%q: %q, %v", typed, code, err)
			}
			return
		}
		again, err := ParseApprovalCode(string(code))
		if !shape.MatchString(string(code)) || err != nil || again != code {
			t.Errorf("%q is %q, and then %q, %v", typed, code, again, err)
		}
	})
}

// An envelope is read from JSON that anybody may have written.
func FuzzVerify(f *testing.F) {
	for _, c := range vectors[envelopeCase](f, "envelope.json", nil) {
		text, err := json.Marshal(c.Envelope)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(text)
	}
	good := vectors[envelopeCase](f, "envelope.json", nil)[0]
	keys := Keys{good.Envelope.Key: ed25519.PublicKey(good.PublicKey)}
	f.Fuzz(func(t *testing.T, text []byte) {
		var e api.Envelope
		if json.Unmarshal(text, &e) != nil {
			return
		}
		err := Verify(e, good.Tag, good.NodeID, keys)
		if err != nil && !refusal(err) || err == nil && (e.Data != good.Envelope.Data || e.Seq != good.Envelope.Seq) {
			t.Errorf("%s: %v", text, err)
		}
	})
}
