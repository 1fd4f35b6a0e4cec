package server

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/schema"
)

const (
	agentDocument    = "openapi/agent.yaml"
	operatorDocument = "openapi/operator.yaml"
)

// Both APIs serve the OpenAPI documents without authentication.
func TestOpenAPIDocumentsAreServed(t *testing.T) {
	s, err := New(t.Context(), Config{DataDir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)
	for listener, tt := range map[string]struct {
		routes          http.Handler
		defaultDocument string
	}{
		"agents":    {s.api.AgentHandler(), agentDocument},
		"operators": {s.api.OperatorHandler(), operatorDocument},
	} {
		for path, document := range map[string]string{
			"/openapi.yaml":          tt.defaultDocument,
			"/openapi/agent.yaml":    agentDocument,
			"/openapi/operator.yaml": operatorDocument,
		} {
			want, err := schema.Files.ReadFile(document)
			if err != nil {
				t.Fatal(err)
			}
			w := httptest.NewRecorder()
			tt.routes.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
			h := w.Header()
			if w.Code != http.StatusOK || w.Body.String() != string(want) ||
				h.Get("Content-Type") != "application/yaml" || h.Get(api.HeaderRequestID) == "" {
				t.Errorf("%s: GET %s = %d, %v, %d bytes; want the YAML document", listener, path, w.Code, h, w.Body.Len())
			}
		}
	}
}
