package seal

import (
	"bytes"
	"crypto/ed25519"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// A wireMessage is an HTTP request or response. Header names are lowercase.
type wireMessage struct {
	Method  string            `json:"method,omitempty"` // requests only
	Target  string            `json:"target,omitempty"`
	Status  int               `json:"status,omitempty"` // responses only
	Headers map[string]string `json:"headers"`
	Body    []byte            `json:"body"`
}

func (m wireMessage) header() http.Header {
	h := http.Header{}
	for name, value := range m.Headers {
		h.Set(name, value)
	}
	return h
}

func (m wireMessage) request() *http.Request {
	r := httptest.NewRequest(m.Method, m.Target, bytes.NewReader(m.Body))
	r.Header = m.header()
	return r
}

func (m wireMessage) response() *http.Response {
	return &http.Response{StatusCode: m.Status, Header: m.header(), Body: io.NopCloser(bytes.NewReader(m.Body))}
}

// withHeaders returns a copy of m with the given headers set. An empty value
// deletes the header.
func (m wireMessage) withHeaders(headers map[string]string) wireMessage {
	m.Headers = maps.Clone(m.Headers)
	maps.Copy(m.Headers, headers)
	maps.DeleteFunc(m.Headers, func(_, value string) bool { return value == "" })
	return m
}

// withSignature returns a copy of m with the signature headers from h.
func (m wireMessage) withSignature(h http.Header) wireMessage {
	return m.withHeaders(map[string]string{
		"content-digest":  h.Get(api.HeaderDigest),
		"signature-input": h.Get(api.HeaderSignatureInput),
		"signature":       h.Get(api.HeaderSignature),
	})
}

type requestCase struct {
	Name      string      `json:"name"`
	Seed      hexBytes    `json:"seed"`
	PublicKey hexBytes    `json:"public_key"`
	Now       int64       `json:"now"` // server time in Unix seconds
	Request   wireMessage `json:"request"`
	Base      string      `json:"base,omitempty"`
	Error     api.Code    `json:"error,omitempty"`
}

// vectorNow is the signing time of the vectors, in Unix seconds.
const vectorNow = vectorSeq / 1000

// sign is like SignRequest but uses a fixed nonce.
func (c *requestCase) sign(t *testing.T) {
	r := c.Request.request()
	r.Header.Set(api.HeaderDigest, digest(c.Request.Body))
	covered, err := requestComponents(r)
	if err != nil {
		t.Fatal(err)
	}
	p := signatureParams{
		created: vectorNow, nonce: "KRSXG5CTMVRXEZLUKN2HE2LOM4", key: KeyHash(publicKeyFromSeed(c.Seed)), tag: tagAgent,
	}
	p.sign(r.Header, covered, ed25519.NewKeyFromSeed(c.Seed))
	c.Request, c.Base = c.Request.withSignature(r.Header), string(signatureBase(covered, p.input(covered)))
}

func generateRequests(t *testing.T) []requestCase {
	commonHeaders := map[string]string{"x-protocol": "1", "x-agent-version": "0.1.0", "x-agent-session": "lab7.1.a1"}
	cases := []requestCase{
		{Name: "with a body", Request: wireMessage{
			Method:  "POST",
			Target:  "/agent/v1/heartbeat",
			Headers: map[string]string{"content-type": "application/json"},
			Body:    []byte(`{"cpu_cores": 4, "mem_bytes": 8000000000, "disk_bytes": 64000000000}`),
		}},
		{Name: "with a query and If-None-Match", Request: wireMessage{
			Method:  "GET",
			Target:  "/agent/v1/cursors?wait=25",
			Headers: map[string]string{"if-none-match": `"0a1b2c3d4e5f6071"`},
		}},
		{Name: "with a Range header", Request: wireMessage{
			Method:  "GET",
			Target:  "/agent/v1/files/file_01a22bba-908c-70b8-acad-0e2b9a5e60d3",
			Headers: map[string]string{"range": "bytes=1048576-"},
		}},
	}
	for i := range cases {
		c := &cases[i]
		c.Seed, c.PublicKey, c.Now = identitySeed, hexBytes(publicKeyFromSeed(identitySeed)), vectorNow
		c.Request = c.Request.withHeaders(commonHeaders)
		c.sign(t)
	}
	valid := cases[0]
	addVariant := func(name string, code api.Code, mutate func(*requestCase)) {
		variant := valid
		variant.Name, variant.Base, variant.Error = name, "", code
		mutate(&variant)
		cases = append(cases, variant)
	}
	addVariant("signed 30 s ago", "", func(c *requestCase) { c.Now += 30; c.Base = valid.Base })
	addVariant("signed 31 s ago", api.StaleSignature, func(c *requestCase) { c.Now += 31 })
	addVariant("signed 31 s in the future", api.ClockSkew, func(c *requestCase) { c.Now -= 31 })
	addVariant("modified method", api.SignatureInvalid, func(c *requestCase) { c.Request.Method = "PUT" })
	addVariant("modified path", api.SignatureInvalid, func(c *requestCase) { c.Request.Target = "/agent/v1/report" })
	addVariant("added query", api.SignatureInvalid, func(c *requestCase) { c.Request.Target += "?force=1" })
	addVariant("modified body", api.SignatureInvalid, func(c *requestCase) { c.Request.Body = []byte("{}") })
	addVariant("modified session", api.SignatureInvalid, func(c *requestCase) {
		c.Request = c.Request.withHeaders(map[string]string{"x-agent-session": "lab7.2.a1"})
	})
	addVariant("added Content-Encoding", api.SignatureInvalid, func(c *requestCase) {
		c.Request = c.Request.withHeaders(map[string]string{"content-encoding": "gzip"})
	})
	addVariant("missing agent version", api.SignatureInvalid, func(c *requestCase) {
		c.Request = c.Request.withHeaders(map[string]string{"x-agent-version": ""})
	})
	addVariant("reordered parameters", api.SignatureInvalid, func(c *requestCase) {
		text := strings.Replace(c.Request.Headers["signature-input"], `;alg="ed25519"`, "", 1)
		c.Request = c.Request.withHeaders(map[string]string{"signature-input": text + `;alg="ed25519"`})
	})
	return cases
}

func TestRequestVectors(t *testing.T) {
	for _, c := range loadVectors(t, "request.json", func() []requestCase { return generateRequests(t) }) {
		r, public := c.Request.request(), ed25519.PublicKey(c.PublicKey)
		_, err := VerifyRequest(r, time.Unix(c.Now, 0), func(string) (ed25519.PublicKey, error) { return public, nil })
		if !hasCode(err, c.Error) || !public.Equal(publicKeyFromSeed(c.Seed)) {
			t.Errorf("%s: VerifyRequest() = %v, want error %q; %s", c.Name, err, c.Error, formatHint)
		}
		covered, _ := requestComponents(r)
		if err == nil && c.Base != signatureBaseFromHeader(r.Header, covered, tagAgent) {
			t.Errorf("%s: signature base mismatch; %s", c.Name, formatHint)
		}
	}
}

func signatureBaseFromHeader(h http.Header, covered []component, tag string) string {
	p, _, _ := parseSignature(h, covered, tag)
	return string(signatureBase(covered, p.input(covered)))
}

type responseCase struct {
	Name      string      `json:"name"`
	Seed      hexBytes    `json:"seed"`
	PublicKey hexBytes    `json:"public_key"`
	KeyID     string      `json:"key_id"`
	Request   wireMessage `json:"request"`
	Response  wireMessage `json:"response"`
	Base      string      `json:"base,omitempty"`
	Error     string      `json:"error,omitempty"`
}

func generateResponses(t *testing.T) []responseCase {
	requests := generateRequests(t)
	join := wireMessage{
		Method:  "POST",
		Target:  "/agent/v1/join",
		Headers: map[string]string{"content-type": "application/json", "x-protocol": "1"},
		Body:    []byte(`{"sealed": "…", "sealing_key_id": "4edaa6423c21ea5b"}`),
	}
	join = join.withHeaders(map[string]string{"content-digest": digest(join.Body)})
	problem := map[string]string{"content-type": "application/problem+json"}
	cases := []responseCase{
		{Name: "success", Request: requests[0].Request, Response: wireMessage{
			Status:  200,
			Headers: map[string]string{"content-type": "application/json"},
			Body:    []byte(`{"next_heartbeat_s":10}`),
		}},
		{
			Name:     "not modified",
			Request:  requests[1].Request,
			Response: wireMessage{Status: 304, Headers: map[string]string{"x-protocol-max": "1"}},
		},
		{Name: "error response", Request: requests[0].Request, Response: wireMessage{
			Status:  403,
			Headers: problem,
			Body: []byte(`{"type":"/problems/node_revoked","title":"Forbidden",` +
				`"status":403,"detail":"","code":"node_revoked"}`),
		}},
		{Name: "response to an unsigned join", Request: join, Response: wireMessage{
			Status:  401,
			Headers: problem,
			Body: []byte(`{"type":"/problems/token_invalid","title":"Unauthorized",` +
				`"status":401,"detail":"","code":"token_invalid"}`),
		}},
	}
	for i := range cases {
		c := &cases[i]
		signer := signerFromSeed(signingSeed)
		c.Seed, c.PublicKey, c.KeyID = signingSeed, hexBytes(publicKeyFromSeed(signingSeed)), signer.ID
		h, r := c.Response.header(), c.Request.request()
		if err := signer.SignResponse(h, r, c.Response.Status, c.Response.Body, time.Unix(vectorNow, 0)); err != nil {
			t.Fatal(err)
		}
		covered, _ := responseComponents(h, r, c.Response.Status)
		c.Response, c.Base = c.Response.withSignature(h), signatureBaseFromHeader(h, covered, tagServer)
	}
	valid := cases[0]
	addVariant := func(name string, mutate func(*responseCase)) {
		bad := valid
		bad.Name, bad.Base, bad.Error = name, "", "intermediary"
		mutate(&bad)
		cases = append(cases, bad)
	}
	addVariant("modified status", func(c *responseCase) { c.Response.Status = 201 })
	addVariant("modified body", func(c *responseCase) { c.Response.Body = []byte(`{"next_heartbeat_s":9999}`) })
	addVariant("different request", func(c *responseCase) { c.Request = requests[1].Request })
	addVariant("missing signature", func(c *responseCase) {
		c.Response = c.Response.withHeaders(map[string]string{"signature": "", "signature-input": ""})
	})
	return cases
}

func TestResponseVectors(t *testing.T) {
	for _, c := range loadVectors(t, "response.json", func() []responseCase { return generateResponses(t) }) {
		resp, r, public := c.Response.response(), c.Request.request(), ed25519.PublicKey(c.PublicKey)
		_, err := VerifyResponse(resp, r, Keys{c.KeyID: public})
		if (err != nil) != (c.Error == "intermediary") ||
			!public.Equal(publicKeyFromSeed(c.Seed)) || KeyID(public) != c.KeyID {
			t.Errorf("%s: VerifyResponse() = %v, want error %q; %s", c.Name, err, c.Error, formatHint)
		}
		covered, _ := responseComponents(resp.Header, r, c.Response.Status)
		if err == nil && c.Base != signatureBaseFromHeader(resp.Header, covered, tagServer) {
			t.Errorf("%s: signature base mismatch; %s", c.Name, formatHint)
		}
	}
}
