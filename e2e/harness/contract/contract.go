// Package contract validates the HTTP traffic of a test against the OpenAPI
// documents and fails the test on any violation.
package contract

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/getkin/kin-openapi/routers"
	"github.com/getkin/kin-openapi/routers/legacy"

	"github.com/beckon-fleet/beckon/schema"
)

// Contract validates agent and operator API traffic for one test.
type Contract struct {
	t                testing.TB
	agent, operators routers.Router
}

// Loading a document is slow, so all tests in a process share the result.
var (
	agentRouter    = sync.OnceValues(func() (routers.Router, error) { return load("agent.yaml") })
	operatorRouter = sync.OnceValues(func() (routers.Router, error) { return load("operator.yaml") })
)

// New returns a Contract that reports violations to t. It fails the test if
// either document is not valid OpenAPI.
func New(t testing.TB) *Contract {
	t.Helper()
	agent, agentErr := agentRouter()
	operators, operatorErr := operatorRouter()
	if err := errors.Join(agentErr, operatorErr); err != nil {
		t.Fatal(err)
	}
	return &Contract{t: t, agent: agent, operators: operators}
}

// For returns a copy of c that reports violations to t.
func (c *Contract) For(t testing.TB) *Contract { return &Contract{t, c.agent, c.operators} }

// Wrap returns a transport that validates every response from next. It also
// validates the request unless the status is 4xx, because tests send malformed
// requests on purpose. For event streams it validates only the headers. An
// undocumented path always fails the test. If c is nil, Wrap returns next.
func (c *Contract) Wrap(next http.RoundTripper) http.RoundTripper {
	if c == nil {
		return next
	}
	return &validator{c, next}
}

func (c *Contract) router(r *http.Request) routers.Router {
	if strings.HasPrefix(r.URL.Path, "/agent/") {
		return c.agent
	}
	return c.operators
}

func load(name string) (routers.Router, error) {
	text, err := schema.Files.ReadFile("openapi/" + name)
	if err != nil {
		return nil, fmt.Errorf("read %s (run make generate): %w", name, err)
	}
	doc, err := openapi3.NewLoader().LoadFromData(text)
	if err != nil {
		return nil, fmt.Errorf("parse %s: %w", name, err)
	}
	if err := doc.Validate(context.Background()); err != nil {
		return nil, fmt.Errorf("validate %s: %w", name, err)
	}
	doc.Servers = nil // match requests to any host
	disallowUnknownFields(doc)
	router, err := legacy.NewRouter(doc)
	if err != nil {
		return nil, fmt.Errorf("create router for %s: %w", name, err)
	}
	// For OpenAPI 3.1, kin-openapi compiles a JSON schema on every validation,
	// which takes milliseconds. Its 3.0 validator takes microseconds and
	// supports everything these documents use.
	doc.OpenAPI = "3.0.3"
	return router, nil
}

// disallowUnknownFields sets additionalProperties to false on every object. The
// published documents allow unknown fields for forward compatibility, but this
// server must send only documented ones.
func disallowUnknownFields(doc *openapi3.T) {
	allowed := false
	for _, s := range doc.Components.Schemas {
		if s.Value.Type.Is("object") && s.Value.AdditionalProperties.Schema == nil {
			s.Value.AdditionalProperties.Has = &allowed
		}
	}
}
