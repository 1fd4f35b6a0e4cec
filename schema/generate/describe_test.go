package main

import (
	"net/http"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

type logs struct {
	Line string `json:"line"`
}

// fakeSource returns documentation for routes that package api does not define.
func fakeSource(endpoints ...string) *source {
	s := &source{map[string]endpointDoc{}, map[string]string{}, map[string]string{}, map[string][]enumValue{}}
	for _, route := range endpoints {
		s.endpoints[route] = endpointDoc{"Try", "Try is a test endpoint. It may fail."}
	}
	return s
}

func TestNonJSONEndpoints(t *testing.T) {
	s := apiSpecs()[1]
	s.endpoints = []api.AnyEndpoint{
		api.RawEndpoint{
			Method:             http.MethodPut,
			Path:               "/api/v1/files/{id}",
			RequestContentType: "application/gzip",
			ContentType:        "application/json",
			Response:           logs{},
		},
		api.Endpoint[api.AppRequest, api.Page[logs]]{
			Method: http.MethodGet, Path: "/api/v1/apps/{app}/logs", AltContentTypes: []string{"text/event-stream"},
		},
	}
	document, err := s.document(fakeSource("PUT /api/v1/files/{id}", "GET /api/v1/apps/{app}/logs"))
	if err != nil {
		t.Fatal(err)
	}
	data, err := marshalYAML(document)
	if err != nil {
		t.Fatal(err)
	}
	text := string(data)
	for _, want := range []string{
		`
      parameters:
        - name: id
          in: path
          required: true
          schema:
            type: string
      requestBody:
        required: true
        content:
          application/gzip:
            schema: {}
`, `
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/logs'
`, `
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/logsPage'
            text/event-stream:
              schema:
                type: string
`,
	} {
		if !strings.Contains(text, want) {
			t.Errorf("document does not contain%s\ngot:\n%s", want, text)
		}
	}
}

type invalidResponse struct {
	Maybe *int        `json:"maybe"`
	Hook  func()      `json:"hook"`
	Short string      `json:"short" limit:"few"`
	Other chan string `json:"other,omitempty" limit:"1..2"`
}

// HTTPStatus makes AltStatuses mandatory for endpoints that return this type.
func (invalidResponse) HTTPStatus() int { return http.StatusOK }

func TestDocumentReportsAllErrors(t *testing.T) {
	s := apiSpecs()[1]
	s.endpoints = []api.AnyEndpoint{
		api.Endpoint[struct{}, invalidResponse]{Method: http.MethodGet, Path: "/api/v1/try"},
	}
	_, err := s.document(fakeSource())
	if err == nil {
		t.Fatal("document() succeeded, want error")
	}
	for _, want := range []string{
		"GET /api/v1/try: no documented variable", "AltStatuses must list", "invalidResponse.Maybe",
		"func(): unsupported type", `invalidResponse.Short: limit "few"`, "invalidResponse.Other",
	} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("error does not contain %q: %v", want, err)
		}
	}
}
