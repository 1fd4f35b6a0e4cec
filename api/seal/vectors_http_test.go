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

// A wireMessage is one direction of a call, as it goes over the wire. The names
// of its headers are in lower case.
type wireMessage struct {
	Method  string            `json:"method,omitempty"` // of a request
	Target  string            `json:"target,omitempty"`
	Status  int               `json:"status,omitempty"` // of an answer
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

func (m wireMessage) answer() *http.Response {
	return &http.Response{StatusCode: m.Status, Header: m.header(), Body: io.NopCloser(bytes.NewReader(m.Body))}
}

// with is m with other headers; an empty one goes.
func (m wireMessage) with(headers map[string]string) wireMessage {
	m.Headers = maps.Clone(m.Headers)
	maps.Copy(m.Headers, headers)
	maps.DeleteFunc(m.Headers, func(_, value string) bool { return value == "" })
	return m
}

// signedWith takes over the headers that a signature has added.
func (m wireMessage) signedWith(h http.Header) wireMessage {
	return m.with(map[string]string{
		"content-digest": h.Get(api.HeaderDigest), "signature-input": h.Get(api.HeaderSignatureInput), "signature": h.Get(api.HeaderSignature),
	})
}

type requestCase struct {
	Name      string      `json:"name"`
	Seed      hexed       `json:"seed"`
	PublicKey hexed       `json:"public_key"`
	Now       int64       `json:"now"` // seconds since 1970, by the server's clock
	Request   wireMessage `json:"request"`
	Base      string      `json:"base,omitempty"`
	Refused   api.Code    `json:"refused,omitempty"`
}

// vectorNow is when the vectors are signed.
const vectorNow = vectorSeq / 1000

// sign signs the request like SignRequest, with a nonce that is known.
func (c *requestCase) sign(t *testing.T) {
	r := c.Request.request()
	r.Header.Set(api.HeaderDigest, digest(c.Request.Body))
	covered, err := coveredByRequest(r)
	if err != nil {
		t.Fatal(err)
	}
	p := parameters{created: vectorNow, nonce: "KRSXG5CTMVRXEZLUKN2HE2LOM4", key: KeyHash(publicOf(c.Seed)), tag: tagAgent}
	p.sign(r.Header, covered, ed25519.NewKeyFromSeed(c.Seed))
	c.Request, c.Base = c.Request.signedWith(r.Header), string(base(covered, p.input(covered)))
}

func freshRequests(t *testing.T) []requestCase {
	always := map[string]string{"x-protocol": "1", "x-agent-version": "0.1.0", "x-agent-session": "lab7.1.a1"}
	cases := []requestCase{
		{Name: "with a body", Request: wireMessage{
			Method: "POST", Target: "/agent/v1/heartbeat", Headers: map[string]string{"content-type": "application/json"},
			Body: []byte(`{"cpu_cores": 4, "mem_bytes": 8000000000, "disk_bytes": 64000000000}`),
		}},
		{Name: "with a query and a condition", Request: wireMessage{
			Method: "GET", Target: "/agent/v1/cursors?wait=25", Headers: map[string]string{"if-none-match": `"0a1b2c3d4e5f6071"`},
		}},
		{Name: "for a part", Request: wireMessage{
			Method: "GET", Target: "/agent/v1/files/file_01a22bba-908c-70b8-acad-0e2b9a5e60d3", Headers: map[string]string{"range": "bytes=1048576-"},
		}},
	}
	for i := range cases {
		c := &cases[i]
		c.Seed, c.PublicKey, c.Now = identitySeed, hexed(publicOf(identitySeed)), vectorNow
		c.Request = c.Request.with(always)
		c.sign(t)
	}
	good := cases[0]
	refuse := func(name string, code api.Code, change func(*requestCase)) {
		bad := good
		bad.Name, bad.Base, bad.Refused = name, "", code
		change(&bad)
		cases = append(cases, bad)
	}
	refuse("30 s later", "", func(c *requestCase) { c.Now += 30; c.Base = good.Base })
	refuse("31 s later", api.StaleSignature, func(c *requestCase) { c.Now += 31 })
	refuse("31 s before", api.ClockSkew, func(c *requestCase) { c.Now -= 31 })
	refuse("with another method", api.SignatureInvalid, func(c *requestCase) { c.Request.Method = "PUT" })
	refuse("with another path", api.SignatureInvalid, func(c *requestCase) { c.Request.Target = "/agent/v1/report" })
	refuse("with a query", api.SignatureInvalid, func(c *requestCase) { c.Request.Target += "?force=1" })
	refuse("with another body", api.SignatureInvalid, func(c *requestCase) { c.Request.Body = []byte("{}") })
	refuse("with another instance", api.SignatureInvalid, func(c *requestCase) {
		c.Request = c.Request.with(map[string]string{"x-agent-session": "lab7.2.a1"})
	})
	refuse("with a header that is not covered and should be", api.SignatureInvalid, func(c *requestCase) {
		c.Request = c.Request.with(map[string]string{"content-encoding": "gzip"})
	})
	refuse("without its version", api.SignatureInvalid, func(c *requestCase) {
		c.Request = c.Request.with(map[string]string{"x-agent-version": ""})
	})
	refuse("with parameters in another order", api.SignatureInvalid, func(c *requestCase) {
		text := strings.Replace(c.Request.Headers["signature-input"], `;alg="ed25519"`, "", 1)
		c.Request = c.Request.with(map[string]string{"signature-input": text + `;alg="ed25519"`})
	})
	return cases
}

func TestRequestVectors(t *testing.T) {
	for _, c := range vectors(t, "request.json", func() []requestCase { return freshRequests(t) }) {
		r, public := c.Request.request(), ed25519.PublicKey(c.PublicKey)
		_, err := VerifyRequest(r, time.Unix(c.Now, 0), func(string) (ed25519.PublicKey, error) { return public, nil })
		if !refusedAs(err, c.Refused) || !public.Equal(publicOf(c.Seed)) {
			t.Errorf("%s: %v; %s", c.Name, err, stale)
		}
		if covered, _ := coveredByRequest(r); err == nil && c.Base != baseOf(r.Header, covered, tagAgent) {
			t.Errorf("%s: another signature base; %s", c.Name, stale)
		}
	}
}

func baseOf(h http.Header, covered []component, tag string) string {
	p, _, _ := read(h, covered, tag)
	return string(base(covered, p.input(covered)))
}

type answerCase struct {
	Name      string      `json:"name"`
	Seed      hexed       `json:"seed"`
	PublicKey hexed       `json:"public_key"`
	KeyID     string      `json:"key_id"`
	Request   wireMessage `json:"request"`
	Answer    wireMessage `json:"answer"`
	Base      string      `json:"base,omitempty"`
	Refused   string      `json:"refused,omitempty"`
}

func freshAnswers(t *testing.T) []answerCase {
	requests := freshRequests(t)
	join := wireMessage{
		Method: "POST", Target: "/agent/v1/join", Headers: map[string]string{"content-type": "application/json", "x-protocol": "1"},
		Body: []byte(`{"sealed": "…", "sealing_key_id": "4edaa6423c21ea5b"}`),
	}
	join = join.with(map[string]string{"content-digest": digest(join.Body)})
	problem := map[string]string{"content-type": "application/problem+json"}
	cases := []answerCase{
		{Name: "a success", Request: requests[0].Request, Answer: wireMessage{
			Status: 200, Headers: map[string]string{"content-type": "application/json"}, Body: []byte(`{"next_heartbeat_s":10}`),
		}},
		{Name: "nothing new", Request: requests[1].Request, Answer: wireMessage{Status: 304, Headers: map[string]string{"x-protocol-max": "1"}}},
		{Name: "a refusal", Request: requests[0].Request, Answer: wireMessage{
			Status: 403, Headers: problem, Body: []byte(`{"type":"/problems/node_revoked","title":"Forbidden","status":403,"detail":"","code":"node_revoked"}`),
		}},
		{Name: "to a join, which is not signed", Request: join, Answer: wireMessage{
			Status: 401, Headers: problem, Body: []byte(`{"type":"/problems/token_invalid","title":"Unauthorized","status":401,"detail":"","code":"token_invalid"}`),
		}},
	}
	for i := range cases {
		c := &cases[i]
		signer := signerOf(signingSeed)
		c.Seed, c.PublicKey, c.KeyID = signingSeed, hexed(publicOf(signingSeed)), signer.ID
		h, r := c.Answer.header(), c.Request.request()
		if err := signer.SignResponse(h, r, c.Answer.Status, c.Answer.Body, time.Unix(vectorNow, 0)); err != nil {
			t.Fatal(err)
		}
		covered, _ := coveredByAnswer(h, r, c.Answer.Status)
		c.Answer, c.Base = c.Answer.signedWith(h), baseOf(h, covered, tagServer)
	}
	good := cases[0]
	refuse := func(name string, change func(*answerCase)) {
		bad := good
		bad.Name, bad.Base, bad.Refused = name, "", "weather"
		change(&bad)
		cases = append(cases, bad)
	}
	refuse("with another status", func(c *answerCase) { c.Answer.Status = 201 })
	refuse("with another body", func(c *answerCase) { c.Answer.Body = []byte(`{"next_heartbeat_s":9999}`) })
	refuse("to another request", func(c *answerCase) { c.Request = requests[1].Request })
	refuse("without a signature", func(c *answerCase) {
		c.Answer = c.Answer.with(map[string]string{"signature": "", "signature-input": ""})
	})
	return cases
}

func TestAnswerVectors(t *testing.T) {
	for _, c := range vectors(t, "answer.json", func() []answerCase { return freshAnswers(t) }) {
		answer, r, public := c.Answer.answer(), c.Request.request(), ed25519.PublicKey(c.PublicKey)
		_, err := VerifyResponse(answer, r, Keys{c.KeyID: public})
		if (err != nil) != (c.Refused == "weather") || !public.Equal(publicOf(c.Seed)) || KeyID(public) != c.KeyID {
			t.Errorf("%s: %v; %s", c.Name, err, stale)
		}
		if covered, _ := coveredByAnswer(answer.Header, r, c.Answer.Status); err == nil && c.Base != baseOf(answer.Header, covered, tagServer) {
			t.Errorf("%s: another signature base; %s", c.Name, stale)
		}
	}
}
