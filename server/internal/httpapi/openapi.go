package httpapi

import (
	"fmt"
	"net/http"

	"github.com/beckon-fleet/beckon/schema"
	"github.com/beckon-fleet/beckon/server/internal/rest"
)

// Paths of the OpenAPI documents in [schema.Files].
const (
	agentDocument    = "openapi/agent.yaml"
	operatorDocument = "openapi/operator.yaml"
)

// bindOpenAPI serves both OpenAPI documents without authentication, and also
// serves defaultDocument at /openapi.yaml.
func bindOpenAPI(r *rest.Router, defaultDocument string) {
	serveDocument(r, "/openapi.yaml", defaultDocument)
	serveDocument(r, "/"+agentDocument, agentDocument)
	serveDocument(r, "/"+operatorDocument, operatorDocument)
}

func serveDocument(r *rest.Router, path, document string) {
	r.MethodFunc(http.MethodGet, path, func(w http.ResponseWriter, req *http.Request) {
		text, err := schema.Files.ReadFile(document)
		if err != nil {
			rest.WriteError(w, req, fmt.Errorf("read document: %w", err))
			return
		}
		w.Header().Set("Content-Type", "application/yaml") // RFC 9512
		w.Write(text)                                      // fails only if the client disconnected
	})
}
