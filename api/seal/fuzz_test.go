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

// isVerificationError reports whether err is an expected result of verifying
// untrusted input.
func isVerificationError(err error) bool {
	return errors.Is(err, api.SignatureInvalid) || errors.Is(err, api.StaleSignature) || errors.Is(err, api.ClockSkew)
}

// A request must verify only if every signed part, including the encoding of
// the signature, is unchanged.
func FuzzVerifyRequest(f *testing.F) {
	for _, c := range loadVectors[requestCase](f, "request.json", nil) {
		h := c.Request.Headers
		f.Add(h["signature-input"], h["signature"], c.Request.Target,
			h["content-type"], h["x-agent-session"], c.Request.Body)
	}
	f.Add("beckon=();created=0;nonce=\"0123456789abcdef\";keyid=\"0123456789abcdef\";",
		"beckon=::", "/", "", "", []byte(nil))
	f.Add(strings.Repeat(";created=1", 1000), "beckon=:AAAA:, beckon=:AAAA:",
		"/x/agent/v1/heartbeat", "a\nb", "\"", []byte{0})
	valid := loadVectors[requestCase](f, "request.json", nil)[0]
	lookupKey := func(string) (ed25519.PublicKey, error) { return ed25519.PublicKey(valid.PublicKey), nil }
	f.Fuzz(func(t *testing.T, input, signature, target, contentType, session string, body []byte) {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, target, bytes.NewReader(body))
		if err != nil {
			return
		}
		r.Header = valid.Request.header()
		for name, value := range map[string]string{
			api.HeaderSignatureInput: input,
			api.HeaderSignature:      signature,
			"Content-Type":           contentType,
			api.HeaderAgentSession:   session,
		} {
			r.Header.Set(name, value)
		}
		_, err = VerifyRequest(r, time.Unix(valid.Now, 0), lookupKey)
		if err != nil {
			if !isVerificationError(err) {
				t.Errorf("VerifyRequest() = %v, want a verification error", err)
			}
			return
		}
		original := valid.Request.Headers
		if input != original["signature-input"] || signature != original["signature"] ||
			signedPath(r) != valid.Request.Target || r.URL.RawQuery != "" ||
			contentType != original["content-type"] || session != original["x-agent-session"] ||
			!bytes.Equal(body, valid.Request.Body) {
			t.Errorf("VerifyRequest() accepted a modified request: %q %q %q %q %q %q",
				input, signature, target, contentType, session, body)
		}
	})
}

func FuzzVerifyResponse(f *testing.F) {
	cases := loadVectors[responseCase](f, "response.json", nil)
	for _, c := range cases {
		h := c.Response.Headers
		f.Add(c.Response.Status, h["signature-input"], h["signature"], h["content-digest"], c.Response.Body)
	}
	keys := Keys{cases[0].KeyID: ed25519.PublicKey(cases[0].PublicKey)}
	f.Fuzz(func(t *testing.T, status int, input, signature, digest string, body []byte) {
		changed := wireMessage{Status: status, Body: body, Headers: map[string]string{
			"signature-input": input, "signature": signature, "content-digest": digest,
		}}
		_, err := VerifyResponse(changed.response(), cases[0].Request.request(), keys)
		signed := slices.ContainsFunc(cases, func(c responseCase) bool {
			h := c.Response.Headers
			return c.Response.Status == status && h["signature-input"] == input &&
				h["signature"] == signature && bytes.Equal(c.Response.Body, body)
		})
		_, isAPIError := errors.AsType[*api.Error](err)
		if isAPIError || err == nil && !signed {
			t.Errorf("VerifyResponse(%d %q %q %q %q) = %v, want an error without an API code",
				status, input, signature, digest, body, err)
		}
	})
}

func FuzzVerifyTrustDocument(f *testing.F) {
	cases := loadVectors[trustCase](f, "trust.json", nil)
	for _, c := range cases {
		f.Add(c.Envelope.Data, c.Envelope.Key, []byte(c.Envelope.Signature))
	}
	f.Add(`{"cas": ["-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----"], "signing_certificates": [""]}`,
		"", []byte(nil))
	f.Fuzz(func(t *testing.T, data, key string, signature []byte) {
		_, _, err := VerifyTrustDocument(api.Envelope{Data: data, Seq: cases[0].Envelope.Seq, Key: key, Signature: signature},
			"", cases[0].Pin)
		signed := slices.ContainsFunc(cases, func(c trustCase) bool { return c.Error == "" && c.Envelope.Data == data })
		if err != nil && !isVerificationError(err) || err == nil && !signed {
			t.Errorf("VerifyTrustDocument(%q) = %v, want a verification error", data, err)
		}
	})
}

func FuzzOpen(f *testing.F) {
	cases := loadVectors[sealCase](f, "seal.json", nil)
	for _, c := range cases {
		f.Add([]byte(c.Info), c.Sealed)
	}
	key, err := ecdh.X25519().NewPrivateKey(cases[0].PrivateKey)
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, info, sealed []byte) {
		plaintext, err := Open(key, info, sealed)
		if err != nil && (!errors.Is(err, api.Invalid) || plaintext != nil) ||
			err == nil && len(sealed) != len(plaintext)+48 {
			t.Errorf("Open(%x) = %x, %v; want the plaintext or Invalid", sealed, plaintext, err)
		}
	})
}

func FuzzParseRecipient(f *testing.F) {
	for _, seed := range [][]byte{nil, make([]byte, 32), make([]byte, 33), bytes.Repeat([]byte{0xff}, 32), sealingKey} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		key, err := ParseRecipient(data)
		if err != nil && !errors.Is(err, api.Invalid) || err == nil && !bytes.Equal(key.Bytes(), data) {
			t.Errorf("ParseRecipient(%x) error = %v, want the same key or Invalid", data, err)
		}
	})
}

func FuzzParseApprovalCode(f *testing.F) {
	for _, seed := range []string{
		"", "K7QF-2M9X", "k7qf–2m9x\n", "oilu oilu", "ı7QF2M9X", "K7QF2M9\xff", strings.Repeat("-", 100),
	} {
		f.Add(seed)
	}
	pattern := regexp.MustCompile(`^[0-9A-HJKMNP-TV-Z]{4}-[0-9A-HJKMNP-TV-Z]{4}$`)
	f.Fuzz(func(t *testing.T, input string) {
		code, err := ParseApprovalCode(input)
		if err != nil {
			if code != "" || !errors.Is(err, api.Invalid) {
				t.Errorf("ParseApprovalCode(%q) = %q, %v; want an empty code and Invalid", input, code, err)
			}
			return
		}
		reparsed, err := ParseApprovalCode(string(code))
		if !pattern.MatchString(string(code)) || err != nil || reparsed != code {
			t.Errorf("ParseApprovalCode(%q) = %q, which reparses as %q, %v", input, code, reparsed, err)
		}
	})
}

// An envelope decoded from untrusted JSON must verify only if its data and seq
// are unchanged.
func FuzzVerify(f *testing.F) {
	for _, c := range loadVectors[envelopeCase](f, "envelope.json", nil) {
		data, err := json.Marshal(c.Envelope)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(data)
	}
	valid := loadVectors[envelopeCase](f, "envelope.json", nil)[0]
	keys := Keys{valid.Envelope.Key: ed25519.PublicKey(valid.PublicKey)}
	f.Fuzz(func(t *testing.T, data []byte) {
		var e api.Envelope
		if json.Unmarshal(data, &e) != nil {
			return
		}
		err := Verify(e, valid.Tag, valid.NodeID, keys)
		if err != nil && !isVerificationError(err) ||
			err == nil && (e.Data != valid.Envelope.Data || e.Seq != valid.Envelope.Seq) {
			t.Errorf("Verify(%s) = %v, want a verification error", data, err)
		}
	})
}
