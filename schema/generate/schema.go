package main

import (
	"encoding"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// schemaBuilder converts Go types to JSON Schema. It accumulates errors so that
// they can all be reported together.
type schemaBuilder struct {
	source *source
	built  map[string]object // components, by name
	strict map[string]bool   // request types that reject unknown fields
	errs   []error
}

func newSchemaBuilder(s *source) *schemaBuilder {
	return &schemaBuilder{source: s, built: map[string]object{}, strict: map[string]bool{}}
}

func (s *schemaBuilder) errorf(format string, args ...any) {
	s.errs = append(s.errs, fmt.Errorf(format, args...))
}

// override returns the schema of a field whose Go type does not describe it
// accurately: raw JSON with a known shape, an enum with extra values, or an array
// that contains nulls.
func (s *schemaBuilder) override(fieldName string) (object, bool) {
	switch fieldName {
	case "CommandsResponse.Commands":
		return object{{"type", "array"}, {"items", s.schemaFor(reflect.TypeFor[api.CommandItem]())}}, true
	case "MetricSeries.Values":
		return object{{"type", "array"}, {"items", object{{"type", list{"number", "null"}}}}}, true
	case "Event.Kind":
		return s.eventKind(), true
	case "ResultResponse.State":
		empty := object{{"type", "string"}, {"enum", list{""}}}
		return object{{"anyOf", list{s.schemaFor(reflect.TypeFor[api.State]()), empty}}}, true
	}
	return nil, false
}

// schemaFor returns the schema of t, as a reference if t is a named component.
func (s *schemaBuilder) schemaFor(t reflect.Type) object {
	switch {
	case t == reflect.TypeFor[time.Time]():
		return object{{"type", "string"}, {"format", "date-time"}}
	case t == reflect.TypeFor[json.RawMessage](), t.Kind() == reflect.Interface:
		return object{} // any JSON
	case t.Kind() == reflect.Pointer:
		return s.schemaFor(t.Elem())
	case t.Implements(reflect.TypeFor[encoding.TextMarshaler]()):
		return object{{"type", "string"}}
	case t.Kind() == reflect.Struct:
		return s.component(t, s.structSchema)
	case t.Kind() == reflect.String && s.source.values[t.Name()] != nil:
		return s.component(t, s.enum)
	case t.Kind() == reflect.Map && t.Name() != "":
		return s.component(t, s.mapSchema)
	}
	return s.inlineSchema(t)
}

func (s *schemaBuilder) inlineSchema(t reflect.Type) object {
	switch t.Kind() {
	case reflect.String:
		return object{{"type", "string"}}
	case reflect.Bool:
		return object{{"type", "boolean"}}
	case reflect.Int:
		return object{{"type", "integer"}}
	case reflect.Int64:
		return object{{"type", "integer"}, {"format", "int64"}}
	case reflect.Float64:
		return object{{"type", "number"}, {"format", "double"}}
	case reflect.Map:
		return s.mapSchema(t)
	case reflect.Slice:
		if t.Elem().Kind() == reflect.Uint8 {
			return object{{"type", "string"}, {"contentEncoding", "base64"}}
		}
		return object{{"type", "array"}, {"items", s.schemaFor(t.Elem())}}
	}
	s.errorf("%s: unsupported type", t)
	return object{}
}

// component builds the schema of a named type on first use and returns a
// reference to it.
func (s *schemaBuilder) component(t reflect.Type, build func(reflect.Type) object) object {
	name := componentName(t)
	if _, ok := s.built[name]; !ok {
		s.built[name] = nil // placeholder for recursive types
		schema := build(t)
		if text := s.description(t); text != "" {
			schema = append(object{{"description", text}}, schema...)
		}
		s.built[name] = schema
	}
	return object{{"$ref", "#/components/schemas/" + name}}
}

// componentName returns the component name for t, such as AppPage for
// Page[App].
func componentName(t reflect.Type) string {
	name, typeArg, generic := strings.Cut(t.Name(), "[")
	if generic {
		typeArg = strings.TrimSuffix(typeArg, "]")
		name = typeArg[strings.LastIndex(typeArg, ".")+1:] + name
	}
	return name
}

// declaredName returns t's name without type arguments, such as Page for
// Page[App].
func declaredName(t reflect.Type) string {
	name, _, _ := strings.Cut(t.Name(), "[")
	return name
}

func (s *schemaBuilder) mapSchema(t reflect.Type) object {
	schema := object{{"type", "object"}}
	if key := s.schemaFor(t.Key()); key[0].key == "$ref" {
		schema.add("propertyNames", key)
	}
	return append(schema, entry{"additionalProperties", s.schemaFor(t.Elem())})
}

func (s *schemaBuilder) enum(t reflect.Type) object {
	var values list
	for _, v := range s.source.values[t.Name()] {
		values = append(values, v.text)
	}
	return object{{"type", "string"}, {"enum", values}}
}

// description returns the doc comment of t, followed by those of its enum
// values.
func (s *schemaBuilder) description(t reflect.Type) string {
	var lines []string
	for _, v := range s.source.values[t.Name()] {
		if v.comment != "" {
			lines = append(lines, "* `"+v.text+"`: "+v.comment)
		}
	}
	return strings.TrimSpace(s.source.types[declaredName(t)] + "\n\n" + strings.Join(lines, "\n"))
}

func (s *schemaBuilder) structSchema(t reflect.Type) object {
	schema := object{{"type", "object"}}
	properties, required := s.structProperties(t, false)
	if len(required) > 0 {
		schema.add("required", required)
	}
	if len(properties) > 0 {
		schema.add("properties", properties)
	}
	if s.strict[componentName(t)] {
		schema.add("additionalProperties", false)
	}
	return schema
}

// structProperties returns the properties of a struct, including embedded
// fields. If optional is true, none are required.
func (s *schemaBuilder) structProperties(t reflect.Type, optional bool) (properties object, required list) {
	for field := range t.Fields() {
		name, options, _ := strings.Cut(field.Tag.Get("json"), ",")
		if field.Anonymous && name == "" {
			inner := field.Type
			if inner.Kind() == reflect.Pointer {
				inner = inner.Elem()
			}
			p, r := s.structProperties(inner, optional || field.Type != inner)
			properties, required = append(properties, p...), append(required, r...)
			continue
		}
		if name == "-" || !field.IsExported() {
			continue
		}
		omittable := strings.HasPrefix(options, "omit")
		if name == "" || field.Type.Kind() == reflect.Pointer && !omittable {
			s.errorf("%s.%s: fields need a JSON name, and pointers need omitempty so they never encode as null",
				t, field.Name)
		}
		if !omittable && !optional {
			required = append(required, name)
		}
		properties.add(name, s.field(t, field))
	}
	return properties, required
}

// field returns the schema of a field or parameter, with its description and
// limits.
func (s *schemaBuilder) field(t reflect.Type, field reflect.StructField) object {
	schema, ok := s.override(declaredName(t) + "." + field.Name)
	if !ok {
		schema = s.schemaFor(field.Type)
	}
	if tag := field.Tag.Get("limit"); tag != "" {
		schema = append(slices.Clip(schema), s.limit(t, field, tag)...)
	}
	if text := s.source.fields[declaredName(t)+"."+field.Name]; text != "" {
		schema = append(slices.Clip(schema), entry{"description", text})
	}
	return schema
}

// limit converts a tag such as "1..32" to bounds on a number or on the length
// of a string, slice or map. JSON Schema counts characters and the server
// counts bytes, so the schema's maximum is never stricter than the server's.
func (s *schemaBuilder) limit(t reflect.Type, field reflect.StructField, tag string) (limits object) {
	lo, hi, ok := strings.Cut(tag, "..")
	typ := field.Type
	if typ.Kind() == reflect.Pointer {
		typ = typ.Elem()
	}
	names, known := map[reflect.Kind][2]string{
		reflect.Int:     {"minimum", "maximum"},
		reflect.Int64:   {"minimum", "maximum"},
		reflect.Float64: {"minimum", "maximum"},
		reflect.String:  {"minLength", "maxLength"},
		reflect.Slice:   {"minItems", "maxItems"},
		reflect.Map:     {"minProperties", "maxProperties"},
	}[typ.Kind()]
	for i, text := range []string{lo, hi} {
		if text == "" {
			continue
		}
		n, err := strconv.ParseInt(text, 10, 64)
		if err != nil || !ok || !known {
			s.errorf("%s.%s: limit %q is malformed (example: 1..32) or does not apply to %s", t, field.Name, tag, typ)
		}
		limits.add(names[i], n)
	}
	return limits
}

// components returns all named schemas, sorted by name.
func (s *schemaBuilder) components() (out object) {
	for _, name := range slices.Sorted(maps.Keys(s.built)) {
		out.add(name, s.built[name])
	}
	return out
}
