package main

import (
	"errors"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/beckon-fleet/beckon/api"
)

// apiSpec holds the input for one OpenAPI document.
type apiSpec struct {
	name, title, description string
	endpoints                []api.AnyEndpoint
	embedded                 []reflect.Type // wire types that no endpoint refers to directly
	server                   object
	scheme                   entry // security scheme
	strict                   bool  // unknown request fields are rejected
	headers                  []string
}

func apiSpecs() []apiSpec {
	return []apiSpec{
		{
			name: "agent", title: "Beckon Agent API", endpoints: api.AgentEndpoints,
			embedded: agentEmbeddedTypes(),
			description: "The API that agents call, served over TLS 1.3 with a certificate from the fleet CA. " +
				"This document defines the routes and types; PROTOCOL.md specifies the behavior.\n\n" +
				"The server ignores unknown request fields. " +
				conventions,
			server: object{{"url", "https://{host}"}, {"description", "Agent listener"}, {"variables", object{
				{
					"host", object{
						{"default", "beckon.example.com:8443"},
						{"description", "Address at which nodes reach the server."},
					},
				},
			}}},
			scheme: entry{"nodeCertificate", object{
				{"type", "mutualTLS"},
				{"description", "The client certificate issued on join. " +
					"It is verified per request, not in the handshake."},
			}},
			headers: []string{api.HeaderProtocol, api.HeaderAgentVersion, api.HeaderAgentSession},
		},
		{
			name: "operator", title: "Beckon Operator API", endpoints: api.OperatorEndpoints, strict: true,
			embedded: operatorEmbeddedTypes(),
			description: "The API for managing a fleet. See docs/operator-api.md for a guide.\n\n" +
				"The server rejects unknown request fields and query parameters. " + conventions,
			server: object{{"url", "http://127.0.0.1:8080"}, {"description", "Default operator listener"}},
			scheme: entry{"operatorToken", object{
				{"type", "http"},
				{"scheme", "bearer"},
				{"description", "An operator token (`bkn_op_…`). " +
					"Create one with `beckon server token --data DIR` on the server host. " +
					"Each operation lists its required scope: read, operate, deploy or admin. " +
					"A scope includes the preceding ones."},
			}},
		},
	}
}

// conventions is the part of the description that both APIs share.
const conventions = "Field names are case-sensitive, and duplicates are rejected. " +
	"Newer servers may add response fields and enum values. " +
	"Unknown values are omitted, never null. String length limits are in bytes. " +
	"JSON bodies are limited to 1 MiB, and requests may use `Content-Encoding: gzip`.\n\n" +
	"Errors are RFC 9457 problem documents with a `code`; `type` links to an explanation. " +
	"A response in any other format comes from an intermediary, such as a proxy, " +
	"and does not mean that the server rejected the request."

// document builds the OpenAPI document.
func (s apiSpec) document(source *source) (object, error) {
	d := &docBuilder{
		apiSpec: s, source: source, schemas: newSchemaBuilder(source),
		parameters: map[string]object{}, responses: map[string]object{},
	}
	paths := d.paths()
	for _, t := range s.embedded {
		d.schemas.schemaFor(t) // registers the component
	}
	headers := d.headers()
	if err := errors.Join(d.schemas.errs...); err != nil {
		return nil, err
	}
	return object{
		{"openapi", "3.1.0"},
		{"info", object{
			{"title", s.title},
			{"version", strconv.Itoa(api.Protocol)}, // independent of the build version
			{"summary", "Generated from package api by `make generate`. Do not edit."},
			{"description", s.description},
			{"license", object{{"name", "Apache 2.0"}, {"identifier", "Apache-2.0"}}},
		}},
		{"servers", list{s.server}},
		{"security", list{object{{s.scheme.key, list{}}}}},
		{"paths", paths},
		{"components", object{
			{"securitySchemes", object{s.scheme}},
			{"parameters", sorted(d.parameters)},
			{"headers", headers},
			{"responses", sorted(d.responses)},
			{"schemas", d.schemas.components()},
		}},
	}, nil
}

// paths returns the operations grouped by path, in declaration order.
func (d *docBuilder) paths() (paths object) {
	indexByPath := map[string]int{}
	for _, e := range d.endpoints {
		endpoint := e.Describe()
		i, ok := indexByPath[endpoint.Path]
		if !ok {
			i = len(paths)
			indexByPath[endpoint.Path] = i
			paths.add(endpoint.Path, object{})
		}
		operation := entry{strings.ToLower(endpoint.Method), d.operation(endpoint)}
		paths[i].value = append(paths[i].value.(object), operation)
	}
	return paths
}

func sorted(m map[string]object) (out object) {
	for _, name := range slices.Sorted(maps.Keys(m)) {
		out.add(name, m[name])
	}
	return out
}

// headers returns the response header components.
func (d *docBuilder) headers() (out object) {
	text := object{{"type", "string"}}
	number := object{{"type", "integer"}}
	for _, h := range []struct {
		name, text string
		schema     object
		required   bool // required in every response that references it
	}{
		{api.HeaderProtocolMin, "Lowest supported protocol version.", number, true},
		{api.HeaderProtocolMax, "Highest supported protocol version.", number, true},
		{
			api.HeaderRequestID, "ID of the request in the server log.",
			object{{"type", "string"}, {"format", "uuid"}},
			true,
		},
		{"ETag", "Entity tag, for use in If-None-Match.", text, true},
		{"Accept-Ranges", "Always `bytes`.", text, true},
		{"Content-Length", "Size of the body in bytes.", number, true},
		{"Content-Range", "Range returned, such as `bytes 0-9/10`, or `bytes */10` if unsatisfiable.", text, true},
		{"Location", "Path of the created resource.", text, true},
		{"Preference-Applied", "Wait preference that was honored.", text, false},
		{
			api.HeaderReplayed, "Set on the replayed response to an idempotent retry.",
			object{{"type", "string"}, {"const", "true"}},
			false,
		},
		{"Retry-After", "Seconds to wait before retrying. Omitted only for `no_eligible_node`.", number, false},
		{"WWW-Authenticate", "Authentication scheme required.", text, true},
		{"Accept-Encoding", "Supported request encoding.", text, true},
		{"Upgrade", "`beckon/` followed by the highest supported protocol version. HTTP/1.1 only.", text, false},
	} {
		header := object{{"description", h.text}}
		if h.required {
			header.add("required", true)
		}
		out.add(h.name, append(header, entry{"schema", h.schema}))
	}
	return out
}

// headerRefs returns references to the named response headers and to those sent
// with every response.
func headerRefs(names ...string) (out object) {
	for _, name := range append([]string{api.HeaderProtocolMin, api.HeaderProtocolMax, api.HeaderRequestID}, names...) {
		out.add(name, object{{"$ref", "#/components/headers/" + name}})
	}
	return out
}

// errorHeaders returns the headers of an error response with the given status.
// See PROTOCOL.md, "Errors".
func errorHeaders(status int) object {
	switch status {
	case http.StatusRequestedRangeNotSatisfiable:
		return headerRefs("Content-Range")
	case http.StatusUnauthorized:
		return headerRefs("WWW-Authenticate")
	case http.StatusUnsupportedMediaType:
		return headerRefs("Accept-Encoding")
	case http.StatusUpgradeRequired:
		return headerRefs("Upgrade")
	case http.StatusTooManyRequests, http.StatusServiceUnavailable, http.StatusInsufficientStorage:
		return headerRefs("Retry-After")
	}
	return headerRefs()
}
