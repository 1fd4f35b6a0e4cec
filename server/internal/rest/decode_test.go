package rest

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

type inner struct {
	Size int               `json:"size"`
	Tags map[string]string `json:"tags"`
}

type bodyRequest struct {
	Name  string          `json:"name"`
	Count int             `json:"count"`
	Inner inner           `json:"inner"`
	List  []inner         `json:"list"`
	Any   json.RawMessage `json:"any"`
}

type queryRequest struct {
	ID    string `path:"id" json:"-"`
	Limit int    `query:"limit" json:"-"`
	Word  string `query:"word" json:"-"`
}

var (
	putBody  = api.Endpoint[bodyRequest, struct{}]{Method: "POST", Path: "/body"}
	getQuery = api.Endpoint[queryRequest, struct{}]{Method: "GET", Path: "/things/{id}"}
)

// testAPI serves both test endpoints and records the last decoded requests.
type surface struct {
	*httptest.Server
	body  bodyRequest
	query queryRequest
	calls int
}

func newSurface(t *testing.T, strict bool) *surface {
	s := &surface{}
	r := NewRouter(strict, protocol)
	BindProblemDocs(r)
	Bind(r, putBody, func(_ context.Context, req bodyRequest) (struct{}, error) {
		s.body = req
		s.calls++
		return struct{}{}, nil
	})
	Bind(r, getQuery, func(_ context.Context, req queryRequest) (struct{}, error) {
		s.query = req
		s.calls++
		return struct{}{}, nil
	})
	s.Server = httptest.NewServer(r)
	t.Cleanup(s.Close)
	return s
}

// send sends a request. It checks that an error response contains problem
// details, and returns them.
func (s *surface) send(t *testing.T, method, target string, body io.Reader, header http.Header) (*http.Response, api.Error) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, s.URL+target, body)
	if err != nil {
		t.Fatal(err)
	}
	if header != nil {
		r.Header = header
	}
	answer, err := s.Client().Transport.RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	if err != nil {
		t.Fatal(err)
	}
	var problem api.Error
	if answer.StatusCode >= 400 {
		if kind := answer.Header.Get("Content-Type"); kind != "application/problem+json" || json.Unmarshal(text, &problem) != nil || problem.Status != answer.StatusCode {
			t.Errorf("%s %s = %d, %s, %.200s; want problem details", method, target, answer.StatusCode, kind, text)
		}
	}
	return answer, problem
}

func TestStrictNamesWhatItDoesNotKnow(t *testing.T) {
	strict, lenient := newSurface(t, true), newSurface(t, false)
	for _, c := range []struct{ method, target, body, names string }{
		{"POST", "/body", `{"name": "x", "nmae": "y"}`, `"nmae"`},
		{"POST", "/body", `{"inner": {"siez": 1}}`, `"inner.siez"`},
		{"POST", "/body", `{"list": [{}, {"more": 1}]}`, `"list.1.more"`},
		{"POST", "/body?dry_run=1", `{}`, `"dry_run"`},
		{"GET", "/things/1?limit=1&lmit=2", ``, `"lmit"`},
		{"GET", "/things/1?Limit=1", ``, `"Limit"`},
	} {
		answer, problem := strict.send(t, c.method, c.target, strings.NewReader(c.body), nil)
		if answer.StatusCode != 400 || problem.Code != api.Invalid || !strings.Contains(problem.Detail, c.names) {
			t.Errorf("strict: %s %s = %d, %+v; want 400 naming %s", c.target, c.body, answer.StatusCode, problem, c.names)
		}
		if answer, problem := lenient.send(t, c.method, c.target, strings.NewReader(c.body), nil); answer.StatusCode != 200 {
			t.Errorf("lenient: %s %s = %d, %+v; want 200", c.target, c.body, answer.StatusCode, problem)
		}
	}
	if strict.calls != 0 || lenient.calls != 6 {
		t.Errorf("handler calls = %d strict, %d lenient; want 0, 6", strict.calls, lenient.calls)
	}
}

func TestAmbiguousRequestsAreRejected(t *testing.T) {
	for _, strict := range []bool{true, false} {
		s := newSurface(t, strict)
		for _, tt := range []struct{ method, target, body, want string }{
			{"POST", "/body", `{"name": "a", "name": "b"}`, `duplicate field "name"`},
			{"POST", "/body", `{"name": "a", "n\u0061me": "b"}`, `duplicate field "name"`},
			{"POST", "/body", `{"inner": {"tags": {"a": "", "a": ""}}}`, `duplicate field "inner.tags.a"`},
			{"POST", "/body", `{"any": {"a": 1, "a": 2}}`, `duplicate field "any.a"`},
			{"POST", "/body", `{"name": "a", "NAME": "b"}`, `"NAME"`},
			{"POST", "/body", `{"Name": "a"}`, `"Name"`},
			{"POST", "/body", `{"list": [{"ſize": 1}]}`, `"list.0.ſize"`},
			{"POST", "/body", "{\"name\": \"a\xff\xfeb\"}", `"name": invalid UTF-8`},
			{"POST", "/body", "{\"name\": \"\xed\xa0\x80\"}", `"name": invalid UTF-8`},
			{"POST", "/body", `{"name": "\ud800"}`, `"name"`},
			{"POST", "/body", ` null`, "must be a JSON object"},
			{"GET", "/things/1?word=a&word=b", "", `duplicate query parameter "word"`},
			{"GET", "/things/1?word=%zz", "", "malformed query string"},
		} {
			resp, problem := s.send(t, tt.method, tt.target, strings.NewReader(tt.body), nil)
			if resp.StatusCode != 400 || !strings.Contains(problem.Detail, tt.want) {
				t.Errorf("strict=%v: %s %q = %d, %q; want 400, %q",
					strict, tt.target, tt.body, resp.StatusCode, problem.Detail, tt.want)
			}
		}
		if s.calls != 0 {
			t.Errorf("handler calls = %d, want 0", s.calls)
		}
		// Map keys are data, so they may differ only in case.
		s.send(t, "POST", "/body", strings.NewReader(`{"inner": {"tags": {"size": "", "SIZE": ""}}}`), nil)
		if got := s.body.Inner.Tags; len(got) != 2 {
			t.Errorf("tags = %v, want both keys", got)
		}
	}
}

func TestMembersOfWrongTypesAreNamed(t *testing.T) {
	for _, strict := range []bool{true, false} {
		s := newSurface(t, strict)
		for body, names := range map[string]string{
			`{"count": "seven"}`:                      "count",
			`{"count": 1.5}`:                          "count",
			`{"count": 99999999999999999999999}`:      "count",
			`{"name": {}}`:                            "name",
			`{"inner": {"size": []}}`:                 "inner.size",
			`{"inner": {"tags": {"a": 1}}}`:           "inner.tags",
			`{"list": [{"size": 1}, {"size": true}]}`: "size",
			`{"list": {}}`:                            "list",
		} {
			answer, problem := s.send(t, "POST", "/body", strings.NewReader(body), nil)
			if answer.StatusCode != 400 || !strings.Contains(problem.Detail, names) {
				t.Errorf("%s: got %d, %q; want 400 naming the field", body, answer.StatusCode, problem.Detail)
			}
		}
		for target, names := range map[string]string{
			"/things/1?limit=ten": "limit", "/things/1?limit=1e3": "limit", "/things/1?limit=99999999999999999999": "limit",
		} {
			answer, problem := s.send(t, "GET", target, nil, nil)
			if answer.StatusCode != 400 || !strings.Contains(problem.Detail, names) {
				t.Errorf("%s: got %d, %q; want 400 naming the parameter", target, answer.StatusCode, problem.Detail)
			}
		}
		if s.calls != 0 {
			t.Errorf("handler calls = %d, want 0", s.calls)
		}
	}
}

func TestBodiesThatAreNoRequest(t *testing.T) {
	deep := func(open, shut string) string { return strings.Repeat(open, 10_000) + strings.Repeat(shut, 10_000) }
	for _, strict := range []bool{true, false} {
		s := newSurface(t, strict)
		for name, body := range map[string]string{
			"two values":           `{} {}`,
			"trailing comma":       `{},`,
			"trailing bracket":     `{}]`,
			"trailing text":        `{}x`,
			"unterminated string":  `{"name": "`,
			"unterminated object":  `{"name": "x"`,
			"single quotes":        `{'name': 'x'}`,
			"NaN":                  `{"count": NaN}`,
			"array":                `[]`,
			"string":               `"x"`,
			"unescaped NUL":        "{\"name\": \"a\x00b\"}",
			"trailing NUL":         "{}\x00",
			"deep arrays":          `{"any": ` + deep("[", "]") + `}`,
			"deep objects":         `{"any": ` + deep(`{"a":`, "1")[:50_000] + `}`,
			"deep and truncated":   `{"any": ` + strings.Repeat("[", 500_000),
			"deep top-level array": strings.Repeat("[", 900_000),
		} {
			answer, problem := s.send(t, "POST", "/body", strings.NewReader(body), nil)
			if answer.StatusCode != 400 || problem.Code != api.Invalid {
				t.Errorf("%s: got %d, %+v; want 400", name, answer.StatusCode, problem)
			}
		}
		for _, body := range []string{"", " \n", "{}", " {} \n"} {
			if answer, problem := s.send(t, "POST", "/body", strings.NewReader(body), nil); answer.StatusCode != 200 {
				t.Errorf("%q: got %d, %+v; want 200", body, answer.StatusCode, problem)
			}
		}
	}
}

func zipped(t *testing.T, body []byte) []byte {
	t.Helper()
	var out bytes.Buffer
	z := gzip.NewWriter(&out)
	if _, err := z.Write(body); err != nil {
		t.Fatal(err)
	}
	if err := z.Close(); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

func TestEncodings(t *testing.T) {
	s := newSurface(t, true)
	good := zipped(t, []byte(`{"name": "zipped"}`))
	fit := zipped(t, []byte(`{"name": "`+strings.Repeat("x", api.MaxBody-12)+`"}`))
	for _, c := range []struct {
		what, encoding string
		body           []byte
		want           int
	}{
		{"gzip", "gzip", good, 200},
		{"uppercase encoding", "GZIP", good, 200},
		{"gzip at the limit", "gzip", fit, 200},
		{"gzip over the limit", "gzip", zipped(t, []byte(`{"name": "`+strings.Repeat("x", api.MaxBody-11)+`"}`)), 413},
		{"decompression bomb", "gzip", zipped(t, make([]byte, 16<<20)), 413},
		{"concatenated streams", "gzip", slices.Concat(zipped(t, make([]byte, 700_000)), zipped(t, make([]byte, 700_000))), 413},
		{"not gzip", "gzip", []byte(`{"name": "x"}`), 400},
		{"empty", "gzip", nil, 400},
		{"truncated", "gzip", good[:len(good)/2], 400},
		{"truncated trailer", "gzip", good[:len(good)-4], 400},
		{"wrong checksum", "gzip", append(slices.Clone(good[:len(good)-8]), 1, 2, 3, 4, 5, 6, 7, 8), 400},
		{"identity", "identity", []byte(`{"name": "x"}`), 200},
		{"zstd", "zstd", good, 415},
		{"gzip twice", "gzip, gzip", zipped(t, good), 415},
		{"at the limit", "", []byte(`{"name": "` + strings.Repeat("x", api.MaxBody-12) + `"}`), 200},
		{"over the limit", "", []byte(`{"name": "` + strings.Repeat("x", api.MaxBody-11) + `"}`), 413},
	} {
		header := http.Header{}
		if c.encoding != "" {
			header.Set("Content-Encoding", c.encoding)
		}
		answer, problem := s.send(t, "POST", "/body", bytes.NewReader(c.body), header)
		if answer.StatusCode != c.want {
			t.Errorf("%s: want %d, got %d, %+v", c.what, c.want, answer.StatusCode, problem)
		}
		if accepts := answer.Header.Get("Accept-Encoding"); (accepts == "gzip") != (c.want == 415) {
			t.Errorf("%s: Accept-Encoding = %q, want gzip only with 415", c.what, accepts)
		}
	}
}

// PostgreSQL cannot store NUL. A strict router rejects it in a body, and a
// lenient router replaces it. Both reject it in parameters.
func TestTextThatCannotBeStored(t *testing.T) {
	strict, lenient := newSurface(t, true), newSurface(t, false)
	for body, want := range map[string]string{
		`{"name": "a\u0000b"}`:       "a\uFFFDb",
		`{"name": "\u0000\u0000\\"}`: "\uFFFD\uFFFD\\",
	} {
		answer, problem := strict.send(t, "POST", "/body", strings.NewReader(body), nil)
		if answer.StatusCode != 400 || problem.Code != api.Invalid {
			t.Errorf("strict: %q: got %d, %+v; want 400", body, answer.StatusCode, problem)
		}
		answer, problem = lenient.send(t, "POST", "/body", strings.NewReader(body), nil)
		if answer.StatusCode != 200 || lenient.body.Name != want {
			t.Errorf("lenient: %q: got %d, %+v, name %q; want 200 with NUL replaced", body, answer.StatusCode, problem, lenient.body.Name)
		}
	}
	for _, s := range []*surface{strict, lenient} {
		for body, want := range map[string]string{
			`{"name": "\\u0000"}`:              `\u0000`, // literal text, not an escape
			`{"name": "\\\\u0000"}`:            `\\u0000`,
			`{"name": "\"u0000 \ud83d\ude00"}`: `"u0000 😀`,
		} {
			if answer, problem := s.send(t, "POST", "/body", strings.NewReader(body), nil); answer.StatusCode != 200 || s.body.Name != want {
				t.Errorf("%s: got %d, %+v, name %q; want 200 with the name unchanged", body, answer.StatusCode, problem, s.body.Name)
			}
		}
	}
	answer, _ := lenient.send(t, "POST", "/body", strings.NewReader(`{"any": {"x": ["\u0000", "\\u0000"]}}`), nil)
	if answer.StatusCode != 200 || string(lenient.body.Any) != `{"x": ["\ufffd", "\\u0000"]}` {
		t.Errorf("raw JSON field: got %d, %s; want 200 with only NUL replaced", answer.StatusCode, lenient.body.Any)
	}
	calls := strict.calls
	for _, target := range []string{"/things/%00", "/things/a%00b", "/things/%ff", "/things/1?word=%00", "/things/1?word=%c3"} {
		for _, s := range []*surface{strict, lenient} {
			if answer, problem := s.send(t, "GET", target, nil, nil); answer.StatusCode != 400 || problem.Code != api.Invalid {
				t.Errorf("%s: got %d, %+v; want 400", target, answer.StatusCode, problem)
			}
		}
	}
	if strict.calls != calls {
		t.Error("handler was called with a malformed parameter")
	}
	if answer, problem := strict.send(t, "GET", "/things/"+strings.Repeat("x", 16<<10), nil, nil); answer.StatusCode != 200 || len(strict.query.ID) != 16<<10 {
		t.Errorf("long ID: got %d, %+v; want 200", answer.StatusCode, problem)
	}
}

func TestWrongPathsAndMethods(t *testing.T) {
	s := newSurface(t, true)
	for _, c := range []struct {
		method, target string
		want           int
		allow          string
	}{
		{"GET", "/nowhere", 404, ""},
		{"GET", "/things/", 404, ""},
		{"GET", "/things/1/2", 404, ""},
		{"GET", "/", 404, ""},
		{"GET", "//", 404, ""},
		{"GET", "/body", 405, "POST"},
		{"DELETE", "/body", 405, "POST"},
		{"POST", "/things/1", 405, "GET"},
		{"TRACE", "/things/1", 405, "GET"},
		{"GET", "/problems/none", 404, ""},
	} {
		answer, _ := s.send(t, c.method, c.target, nil, nil)
		if answer.StatusCode != c.want || answer.Header.Get("Allow") != c.allow || answer.Header.Get(api.HeaderProtocolMax) == "" {
			t.Errorf("%s %s = %d, %v; want %d, Allow %q", c.method, c.target, answer.StatusCode, answer.Header, c.want, c.allow)
		}
	}
}

func TestEveryProblemIsExplained(t *testing.T) {
	s := newSurface(t, true)
	for _, code := range api.Codes() {
		r, err := s.Client().Get(s.URL + api.Errorf(code, "").Type)
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(r.Body)
		r.Body.Close()
		if err != nil || r.StatusCode != 200 || !strings.HasPrefix(r.Header.Get("Content-Type"), "text/plain") ||
			!strings.HasPrefix(string(text), string(code)+" (") || !strings.Contains(string(text), code.Description()) {
			t.Errorf("%s: got %d, %s, %v; want the code's description", code, r.StatusCode, text, err)
		}
	}
}

func TestHeadersOfRefusals(t *testing.T) {
	code := api.Invalid
	r := NewRouter(false, protocol)
	r.Get("/refuse", func(w http.ResponseWriter, q *http.Request) { WriteError(w, q, api.Errorf(code, "no")) })
	s := &surface{Server: httptest.NewServer(r)}
	defer s.Close()
	for _, code = range api.Codes() {
		answer, problem := s.send(t, "GET", "/refuse", nil, nil)
		if problem.Code != code || answer.StatusCode != code.Status() || problem.Type != "/problems/"+string(code) || problem.Title == "" {
			t.Errorf("%s: got %d, %+v; want matching problem details", code, answer.StatusCode, problem)
		}
		for name, wanted := range map[string]bool{
			"WWW-Authenticate": answer.StatusCode == 401,
			"Retry-After":      answer.StatusCode == 429 || answer.StatusCode == 503 || answer.StatusCode == 507,
			"Accept-Encoding":  answer.StatusCode == 415,
			"Upgrade":          false, // set only if the error lists the supported versions
		} {
			if got := answer.Header.Get(name); (got != "") != wanted {
				t.Errorf("%s: %s = %q, want present: %v", code, name, got, wanted)
			}
		}
	}
}
