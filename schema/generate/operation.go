package main

import (
	"fmt"
	"maps"
	"net/http"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/beckon-fleet/beckon/api"
)

// docBuilder builds the operations of one API and collects their shared
// components.
type docBuilder struct {
	apiSpec
	source     *source
	schemas    *schemaBuilder
	parameters map[string]object
	responses  map[string]object // by component name
}

func (d *docBuilder) operation(endpoint api.EndpointInfo) object {
	doc, ok := d.source.endpoints[endpoint.Method+" "+endpoint.Path]
	if !ok || doc.comment == "" {
		d.schemas.errorf("%s %s: no documented variable in package api declares this endpoint",
			endpoint.Method, endpoint.Path)
	}
	o := object{
		{"operationId", doc.name},
		{"tags", list{tag(endpoint.Path)}},
		{"summary", summary(doc.name, doc.comment)},
	}
	if strings.Contains(doc.comment, ". ") || strings.Contains(doc.comment, "\n") { // multiple sentences
		o.add("description", doc.comment)
	}
	switch {
	case endpoint.Public:
		o.add("security", list{})
	case endpoint.Scope != "":
		o.add("security", list{object{{d.scheme.key, list{string(endpoint.Scope)}}}})
	}
	if endpoint.AllowAppLimitedTokens {
		o.add("x-app-limited-tokens", true)
	}
	if p := d.parametersOf(endpoint); len(p) > 0 {
		o.add("parameters", p)
	}
	if endpoint.RequestContentType != "" {
		o.add("requestBody", d.body(endpoint))
	}
	return append(o, entry{"responses", append(d.successResponses(endpoint), d.errorResponses(endpoint)...)})
}

// tag returns the OpenAPI tag for a path: the first segment after the version
// prefix.
func tag(path string) string {
	segments := strings.Split(strings.TrimPrefix(path, "/"), "/")
	return segments[min(2, len(segments)-1)]
}

func (d *docBuilder) body(endpoint api.EndpointInfo) object {
	if endpoint.Request == nil {
		return object{{"required", true}, {"content", content(endpoint.RequestContentType, object{})}}
	}
	d.schemas.strict[componentName(endpoint.Request)] = d.strict
	_, required := d.schemas.structProperties(endpoint.Request, false)
	body := object{}
	if len(required) > 0 || endpoint.RequiresBody {
		body.add("required", true)
	}
	return append(body, entry{"content", content(endpoint.RequestContentType, d.schemas.schemaFor(endpoint.Request))})
}

func content(mediaType string, schema object) object {
	return object{{mediaType, object{{"schema", schema}}}}
}

// stringContents returns content entries for media types that have no JSON
// schema.
func stringContents(mediaTypes []string) (out object) {
	for _, mediaType := range mediaTypes {
		out = append(out, content(mediaType, object{{"type", "string"}})...)
	}
	return out
}

var placeholder = regexp.MustCompile(`\{(\w+)\}`)

func (d *docBuilder) parametersOf(endpoint api.EndpointInfo) (out list) {
	for _, name := range d.apiSpec.headers {
		out = append(out, d.sharedParameter(name, d.agentHeader(name)))
	}
	for _, t := range []reflect.Type{endpoint.Request, endpoint.Params} {
		if t != nil {
			return append(out, d.structParameters(t, "")...)
		}
	}
	for _, m := range placeholder.FindAllStringSubmatch(endpoint.Path, -1) {
		out = append(out, parameter("path", m[1], object{{"type", "string"}}))
	}
	return out
}

// agentHeader describes a header that agents send with every request.
func (d *docBuilder) agentHeader(name string) object {
	schema := map[string]object{
		api.HeaderProtocol: {
			{"type", "integer"}, {"minimum", 0}, {"description", "Protocol version of the agent. Default: 1."},
		},
		api.HeaderAgentVersion: {
			{"type", "string"},
			{"maxLength", 64},
			{"description", "Software version of the agent. Informational only."},
		},
		api.HeaderAgentSession: {
			{"type", "string"},
			{"pattern", `^[A-Za-z0-9_-]{1,64}\.[0-9]+\.[A-Za-z0-9_-]{1,64}$`},
			{"description", `Agent process, as epoch.starts.random. See PROTOCOL.md, "Agent sessions".`},
		},
	}
	return parameter("header", name, schema[name])
}

// structParameters returns the parameters declared by t's field tags. The parameters
// of embedded structs become shared components. embedded is the name under which t is
// embedded, or "" if t is the top-level struct.
func (d *docBuilder) structParameters(t reflect.Type, embedded string) (out list) {
	for field := range t.Fields() {
		if field.Anonymous && field.Type.Kind() == reflect.Struct {
			out = append(out, d.structParameters(field.Type, field.Name)...)
			continue
		}
		for _, in := range []string{"path", "query", "header"} {
			name, ok := field.Tag.Lookup(in)
			if !ok {
				continue
			}
			p := parameter(in, name, d.schemas.field(t, field))
			if embedded == "" {
				out = append(out, p)
			} else {
				out = append(out, d.sharedParameter(embedded+"."+field.Name, p))
			}
		}
	}
	return out
}

// parameter builds a parameter object, moving the description from the schema
// to the parameter itself.
func parameter(in, name string, schema object) object {
	p := object{{"name", name}, {"in", in}}
	if i := slices.IndexFunc(schema, func(e entry) bool { return e.key == "description" }); i >= 0 {
		p = append(p, schema[i])
		schema = slices.Delete(slices.Clone(schema), i, i+1)
	}
	if in == "path" {
		p.add("required", true)
	}
	return append(p, entry{"schema", schema})
}

func (d *docBuilder) sharedParameter(name string, p object) object {
	d.parameters[name] = p
	return object{{"$ref", "#/components/parameters/" + name}}
}

// successResponses returns an endpoint's non-error responses.
func (d *docBuilder) successResponses(endpoint api.EndpointInfo) (out object) {
	if endpoint.Response == nil {
		return d.rawResponses(endpoint)
	}
	if implements[interface{ HTTPStatus() int }](endpoint.Response) != (len(endpoint.AltStatuses) > 0) {
		d.schemas.errorf("%s %s: AltStatuses must list the other statuses that the response's HTTPStatus returns",
			endpoint.Method, endpoint.Path)
	}
	for _, status := range slices.Sorted(slices.Values(append([]int{endpoint.Status}, endpoint.AltStatuses...))) {
		text := http.StatusText(status)
		if doc := uncapitalizedSummary(declaredName(endpoint.Response),
			d.source.types[declaredName(endpoint.Response)]); doc != "" {
			text += ": " + doc
		}
		if status == http.StatusAccepted {
			text += ". The operation is still in progress"
		}
		response := append(content(endpoint.ContentType, d.schemas.schemaFor(endpoint.Response)),
			stringContents(endpoint.AltContentTypes)...)
		out.add(strconv.Itoa(status), object{
			{"description", text}, {"headers", headerRefs(successHeaders(endpoint, status)...)}, {"content", response},
		})
	}
	if implements[interface{ ETag() string }](endpoint.Response) {
		out.add("304", notModified())
	}
	return out
}

// rawResponses returns the non-error responses of an endpoint that serves a
// file or stream.
func (d *docBuilder) rawResponses(endpoint api.EndpointInfo) (out object) {
	headers := map[int]object{endpoint.Status: headerRefs()}
	for _, status := range endpoint.AltStatuses {
		headers[status] = headerRefs()
	}
	if endpoint.Ranges {
		headers[endpoint.Status] = headerRefs("ETag", "Accept-Ranges", "Content-Length")
	}
	if endpoint.Ranges && endpoint.Method == http.MethodGet {
		headers[http.StatusPartialContent] = headerRefs("ETag", "Accept-Ranges", "Content-Length", "Content-Range")
	}
	for _, status := range slices.Sorted(maps.Keys(headers)) {
		response := object{{"description", http.StatusText(status)}, {"headers", headers[status]}}
		if endpoint.Method != http.MethodHead {
			response.add("content", stringContents(append([]string{endpoint.ContentType}, endpoint.AltContentTypes...)))
		}
		out.add(strconv.Itoa(status), response)
	}
	if endpoint.Ranges {
		out.add("304", notModified())
	}
	return out
}

func notModified() object {
	return object{{"description", "Not Modified: the ETag still matches"}, {"headers", headerRefs("ETag")}}
}

func successHeaders(endpoint api.EndpointInfo, status int) (names []string) {
	if implements[interface{ ETag() string }](endpoint.Response) {
		names = append(names, "ETag")
	}
	if status != http.StatusOK && implements[interface{ Location() string }](endpoint.Response) {
		names = append(names, "Location")
	}
	if implements[interface{ Waited() bool }](endpoint.Response) {
		names = append(names, "Preference-Applied")
	}
	if slices.Contains(endpoint.Codes(), api.IdempotencyKeyReused) {
		names = append(names, api.HeaderReplayed)
	}
	return names
}

func implements[I any](t reflect.Type) bool { return t.Implements(reflect.TypeFor[I]()) }

// errorResponses returns an endpoint's error responses, grouped by status.
func (d *docBuilder) errorResponses(endpoint api.EndpointInfo) (out object) {
	codes := endpoint.Codes() // sorted by status
	for len(codes) > 0 {
		status, n := codes[0].Status(), 1
		for n < len(codes) && codes[n].Status() == status {
			n++
		}
		out.add(strconv.Itoa(status), d.errorResponse(status, codes[:n]))
		codes = codes[n:]
	}
	return out
}

// errorResponse registers the response for one status and returns a reference
// to it. The component name lists the codes so that they are visible in the
// operation.
func (d *docBuilder) errorResponse(status int, codes []api.Code) object {
	name, text, values := fmt.Sprintf("Problem%d", status), http.StatusText(status), list{}
	for i, c := range codes {
		name += "." + string(c)
		values = append(values, string(c))
		if i == 0 {
			text += "\n"
		}
		text += fmt.Sprintf("\n* `%s`: %s", c, c.Description())
	}
	d.responses[name] = object{
		{"description", text},
		{"headers", errorHeaders(status)},
		{"content", content("application/problem+json", object{{"allOf", list{
			d.schemas.schemaFor(reflect.TypeFor[api.Error]()),
			object{{"properties", object{{"code", object{{"enum", values}}}}}},
		}}})},
	}
	return object{{"$ref", "#/components/responses/" + name}}
}
