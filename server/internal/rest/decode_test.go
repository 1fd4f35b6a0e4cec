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
	postBody = api.Endpoint[bodyRequest, struct{}]{Method: "POST", Path: "/body"}
	getQuery = api.Endpoint[queryRequest, struct{}]{Method: "GET", Path: "/things/{id}"}
)

// testAPI serves both test endpoints and records the last decoded requests.
type testAPI struct {
	*httptest.Server
	body  bodyRequest
	query queryRequest
	calls int
}

func newTestAPI(t *testing.T, strict bool) *testAPI {
	s := &testAPI{}
	r := NewRouter(strict, protocolHeader)
	BindProblemDocs(r)
	Bind(r, postBody, func(_ context.Context, req bodyRequest) (struct{}, error) {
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
func (s *testAPI) send(
	t *testing.T, method, target string, body io.Reader, header http.Header,
) (*http.Response, api.Error) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, s.URL+target, body)
	if err != nil {
		t.Fatal(err)
	}
	if header != nil {
		r.Header = header
	}
	resp, err := s.Client().Transport.RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	var problem api.Error
	if resp.StatusCode >= 400 {
		contentType := resp.Header.Get("Content-Type")
		if contentType != "application/problem+json" ||
			json.Unmarshal(data, &problem) != nil || problem.Status != resp.StatusCode {
			t.Errorf("%s %s = %d, %s, %.200s; want problem details", method, target, resp.StatusCode, contentType, data)
		}
	}
	return resp, problem
}

func TestOnlyStrictRouterRejectsUnknownNames(t *testing.T) {
	strict, lenient := newTestAPI(t, true), newTestAPI(t, false)
	for _, c := range []struct{ method, target, body, wantField string }{
		{"POST", "/body", `{"name": "x", "bogus": "y"}`, `"bogus"`},
		{"POST", "/body", `{"inner": {"siez": 1}}`, `"inner.siez"`},
		{"POST", "/body", `{"list": [{}, {"more": 1}]}`, `"list.1.more"`},
		{"POST", "/body?dry_run=1", `{}`, `"dry_run"`},
		{"GET", "/things/1?limit=1&lmit=2", ``, `"lmit"`},
		{"GET", "/things/1?Limit=1", ``, `"Limit" (valid: limit, word`},
	} {
		resp, problem := strict.send(t, c.method, c.target, strings.NewReader(c.body), nil)
		if resp.StatusCode != 400 || problem.Code != api.Invalid || !strings.Contains(problem.Detail, c.wantField) {
			t.Errorf("strict: %s %s = %d, %+v; want 400 naming %s", c.target, c.body, resp.StatusCode, problem, c.wantField)
		}
		if resp, problem := lenient.send(t, c.method, c.target, strings.NewReader(c.body), nil); resp.StatusCode != 200 {
			t.Errorf("lenient: %s %s = %d, %+v; want 200", c.target, c.body, resp.StatusCode, problem)
		}
	}
	if strict.calls != 0 || lenient.calls != 6 {
		t.Errorf("handler calls = %d strict, %d lenient; want 0, 6", strict.calls, lenient.calls)
	}
}

func TestAmbiguousRequestsAreRejected(t *testing.T) {
	for _, strict := range []bool{true, false} {
		s := newTestAPI(t, strict)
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

func TestTypeErrorsNameTheField(t *testing.T) {
	for _, strict := range []bool{true, false} {
		s := newTestAPI(t, strict)
		for body, wantField := range map[string]string{
			`{"count": "seven"}`:                      "count",
			`{"count": 1.5}`:                          "count",
			`{"count": 99999999999999999999999}`:      "count",
			`{"name": {}}`:                            "name",
			`{"inner": {"size": []}}`:                 "inner.size",
			`{"inner": {"tags": {"a": 1}}}`:           "inner.tags",
			`{"list": [{"size": 1}, {"size": true}]}`: "size",
			`{"list": {}}`:                            "list",
		} {
			resp, problem := s.send(t, "POST", "/body", strings.NewReader(body), nil)
			if resp.StatusCode != 400 || !strings.Contains(problem.Detail, wantField) {
				t.Errorf("%s: got %d, %q; want 400 naming the field", body, resp.StatusCode, problem.Detail)
			}
		}
		for target, wantField := range map[string]string{
			"/things/1?limit=ten": "limit", "/things/1?limit=1e3": "limit", "/things/1?limit=99999999999999999999": "limit",
		} {
			resp, problem := s.send(t, "GET", target, nil, nil)
			if resp.StatusCode != 400 || !strings.Contains(problem.Detail, wantField) {
				t.Errorf("%s: got %d, %q; want 400 naming the parameter", target, resp.StatusCode, problem.Detail)
			}
		}
		if s.calls != 0 {
			t.Errorf("handler calls = %d, want 0", s.calls)
		}
	}
}

func TestMalformedBodiesAreRejected(t *testing.T) {
	deep := func(open, closing string) string {
		return strings.Repeat(open, 10_000) + strings.Repeat(closing, 10_000)
	}
	for _, strict := range []bool{true, false} {
		s := newTestAPI(t, strict)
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
			resp, problem := s.send(t, "POST", "/body", strings.NewReader(body), nil)
			if resp.StatusCode != 400 || problem.Code != api.Invalid {
				t.Errorf("%s: got %d, %+v; want 400", name, resp.StatusCode, problem)
			}
		}
		for _, body := range []string{"", " \n", "{}", " {} \n"} {
			if resp, problem := s.send(t, "POST", "/body", strings.NewReader(body), nil); resp.StatusCode != 200 {
				t.Errorf("%q: got %d, %+v; want 200", body, resp.StatusCode, problem)
			}
		}
	}
}

func gzipped(t *testing.T, body []byte) []byte {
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
	s := newTestAPI(t, true)
	valid := gzipped(t, []byte(`{"name": "zipped"}`))
	largest := gzipped(t, []byte(`{"name": "`+strings.Repeat("x", api.MaxBody-12)+`"}`))
	for _, c := range []struct {
		name, encoding string
		body           []byte
		want           int
	}{
		{"gzip", "gzip", valid, 200},
		{"uppercase encoding", "GZIP", valid, 200},
		{"gzip at the limit", "gzip", largest, 200},
		{"gzip over the limit", "gzip", gzipped(t, []byte(`{"name": "`+strings.Repeat("x", api.MaxBody-11)+`"}`)), 413},
		{"decompression bomb", "gzip", gzipped(t, make([]byte, 16<<20)), 413},
		{
			"concatenated streams", "gzip",
			slices.Concat(gzipped(t, make([]byte, 700_000)), gzipped(t, make([]byte, 700_000))), 413,
		},
		{"not gzip", "gzip", []byte(`{"name": "x"}`), 400},
		{"empty", "gzip", nil, 400},
		{"truncated", "gzip", valid[:len(valid)/2], 400},
		{"truncated trailer", "gzip", valid[:len(valid)-4], 400},
		{"wrong checksum", "gzip", append(slices.Clone(valid[:len(valid)-8]), 1, 2, 3, 4, 5, 6, 7, 8), 400},
		{"identity", "identity", []byte(`{"name": "x"}`), 200},
		{"zstd", "zstd", valid, 415},
		{"gzip twice", "gzip, gzip", gzipped(t, valid), 415},
		{"at the limit", "", []byte(`{"name": "` + strings.Repeat("x", api.MaxBody-12) + `"}`), 200},
		{"over the limit", "", []byte(`{"name": "` + strings.Repeat("x", api.MaxBody-11) + `"}`), 413},
	} {
		header := http.Header{}
		if c.encoding != "" {
			header.Set("Content-Encoding", c.encoding)
		}
		resp, problem := s.send(t, "POST", "/body", bytes.NewReader(c.body), header)
		if resp.StatusCode != c.want {
			t.Errorf("%s: want %d, got %d, %+v", c.name, c.want, resp.StatusCode, problem)
		}
		if accepts := resp.Header.Get("Accept-Encoding"); (accepts == "gzip") != (c.want == 415) {
			t.Errorf("%s: Accept-Encoding = %q, want gzip only with 415", c.name, accepts)
		}
	}
}

// PostgreSQL cannot store NUL. A strict router rejects it in a body, and a
// lenient router replaces it. Both reject it in parameters.
func TestNULHandling(t *testing.T) {
	strict, lenient := newTestAPI(t, true), newTestAPI(t, false)
	for body, want := range map[string]string{
		`{"name": "a\u0000b"}`:       "a\uFFFDb",
		`{"name": "\u0000\u0000\\"}`: "\uFFFD\uFFFD\\",
	} {
		resp, problem := strict.send(t, "POST", "/body", strings.NewReader(body), nil)
		if resp.StatusCode != 400 || problem.Code != api.Invalid {
			t.Errorf("strict: %q: got %d, %+v; want 400", body, resp.StatusCode, problem)
		}
		resp, problem = lenient.send(t, "POST", "/body", strings.NewReader(body), nil)
		if resp.StatusCode != 200 || lenient.body.Name != want {
			t.Errorf("lenient: %q: got %d, %+v, name %q; want 200 with NUL replaced",
				body, resp.StatusCode, problem, lenient.body.Name)
		}
	}
	for _, s := range []*testAPI{strict, lenient} {
		for body, want := range map[string]string{
			`{"name": "\\u0000"}`:              `\u0000`, // literal text, not an escape
			`{"name": "\\\\u0000"}`:            `\\u0000`,
			`{"name": "\"u0000 \ud83d\ude00"}`: `"u0000 😀`,
		} {
			resp, problem := s.send(t, "POST", "/body", strings.NewReader(body), nil)
			if resp.StatusCode != 200 || s.body.Name != want {
				t.Errorf("%s: got %d, %+v, name %q; want 200 with the name unchanged",
					body, resp.StatusCode, problem, s.body.Name)
			}
		}
	}
	resp, _ := lenient.send(t, "POST", "/body", strings.NewReader(`{"any": {"x": ["\u0000", "\\u0000"]}}`), nil)
	if resp.StatusCode != 200 || string(lenient.body.Any) != `{"x": ["\ufffd", "\\u0000"]}` {
		t.Errorf("raw JSON field: got %d, %s; want 200 with only NUL replaced", resp.StatusCode, lenient.body.Any)
	}
	calls := strict.calls
	for _, target := range []string{
		"/things/%00", "/things/a%00b", "/things/%ff", "/things/1?word=%00", "/things/1?word=%c3",
	} {
		for _, s := range []*testAPI{strict, lenient} {
			if resp, problem := s.send(t, "GET", target, nil, nil); resp.StatusCode != 400 || problem.Code != api.Invalid {
				t.Errorf("%s: got %d, %+v; want 400", target, resp.StatusCode, problem)
			}
		}
	}
	if strict.calls != calls {
		t.Error("handler was called with a malformed parameter")
	}
	resp, problem := strict.send(t, "GET", "/things/"+strings.Repeat("x", 16<<10), nil, nil)
	if resp.StatusCode != 200 || len(strict.query.ID) != 16<<10 {
		t.Errorf("long ID: got %d, %+v; want 200", resp.StatusCode, problem)
	}
}

func TestWrongPathsAndMethods(t *testing.T) {
	s := newTestAPI(t, true)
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
		resp, _ := s.send(t, c.method, c.target, nil, nil)
		if resp.StatusCode != c.want || resp.Header.Get("Allow") != c.allow ||
			resp.Header.Get(api.HeaderProtocolMax) == "" {
			t.Errorf("%s %s = %d, %v; want %d, Allow %q", c.method, c.target, resp.StatusCode, resp.Header, c.want, c.allow)
		}
	}
}

func TestEveryErrorCodeHasADocPage(t *testing.T) {
	s := newTestAPI(t, true)
	for _, code := range api.Codes() {
		r, err := s.Client().Get(s.URL + api.Errorf(code, "").Type)
		if err != nil {
			t.Fatal(err)
		}
		data, err := io.ReadAll(r.Body)
		r.Body.Close()
		if err != nil || r.StatusCode != 200 || !strings.HasPrefix(r.Header.Get("Content-Type"), "text/plain") ||
			!strings.HasPrefix(string(data), string(code)+" (") || !strings.Contains(string(data), code.Description()) {
			t.Errorf("%s: got %d, %s, %v; want the code's description", code, r.StatusCode, data, err)
		}
	}
}

func TestErrorHeadersMatchStatus(t *testing.T) {
	code := api.Invalid
	r := NewRouter(false, protocolHeader)
	r.Get("/refuse", func(w http.ResponseWriter, req *http.Request) { WriteError(w, req, api.Errorf(code, "no")) })
	s := &testAPI{Server: httptest.NewServer(r)}
	defer s.Close()
	for _, code = range api.Codes() {
		resp, problem := s.send(t, "GET", "/refuse", nil, nil)
		if problem.Code != code || resp.StatusCode != code.Status() ||
			problem.Type != "/problems/"+string(code) || problem.Title == "" {
			t.Errorf("%s: got %d, %+v; want matching problem details", code, resp.StatusCode, problem)
		}
		for name, wanted := range map[string]bool{
			"WWW-Authenticate": resp.StatusCode == 401,
			"Retry-After": resp.StatusCode == 429 || resp.StatusCode == 507 ||
				resp.StatusCode == 503 && code != api.NoEligibleNode,
			"Accept-Encoding": resp.StatusCode == 415,
			"Upgrade":         false, // set only if the error lists the supported versions
		} {
			if got := resp.Header.Get(name); (got != "") != wanted {
				t.Errorf("%s: %s = %q, want present: %v", code, name, got, wanted)
			}
		}
	}
}
