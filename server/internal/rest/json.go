package rest

import (
	"bytes"
	"cmp"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"reflect"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
)

// DecodeAgentJSON decodes body into the struct that req points to, as a
// non-strict [Router] would. It is for middleware that must inspect a body.
func DecodeAgentJSON(body []byte, req any) error {
	return newJSONDecoder(reflect.TypeOf(req), false).decode(body, req)
}

// jsonDecoder decodes request bodies of one type.
//
// It rejects input that two parsers could interpret differently: duplicate
// fields, field names in the wrong case, invalid UTF-8, trailing data, and a
// top-level value that is not an object. See PROTOCOL.md, "Request bodies".
//
// A strict decoder also rejects unknown fields and NUL characters, which
// PostgreSQL cannot store. Otherwise unknown fields are ignored and NUL becomes
// U+FFFD, so that a stray byte in a log does not make an agent lose a result.
type jsonDecoder struct {
	strict bool
	fields *fieldTree
}

func newJSONDecoder(t reflect.Type, strict bool) jsonDecoder {
	return jsonDecoder{strict: strict, fields: newFieldTree(t, map[reflect.Type]*fieldTree{})}
}

// decode treats an empty body as an empty object. It returns [api.Invalid],
// naming the offending field if there is one.
func (d jsonDecoder) decode(body []byte, req any) error {
	if len(bytes.TrimSpace(body)) == 0 {
		return nil
	}
	if jsontext.Value(body).Kind() != '{' {
		return api.Errorf(api.Invalid, "request body must be a JSON object")
	}
	if !d.strict {
		body = replaceNUL(body)
	}
	if err := d.checkValue(jsontext.NewDecoder(bytes.NewBuffer(body)), d.fields); err != nil {
		return jsonError(err)
	}
	if err := json.Unmarshal(body, req, json.RejectUnknownMembers(d.strict)); err != nil {
		return jsonError(err)
	}
	return nil
}

// checkValue consumes the next value. It rejects two things that json.Unmarshal
// would accept: NUL characters, and names that differ from a known field only
// in case.
func (d jsonDecoder) checkValue(in *jsontext.Decoder, fields *fieldTree) error {
	token, err := d.readToken(in)
	kind := token.Kind()
	if err != nil || kind != '{' && kind != '[' {
		return err
	}
	for in.PeekKind() != '}' && in.PeekKind() != ']' {
		var name string // empty for an array element
		if kind == '{' {
			if token, err = d.readToken(in); err != nil {
				return err
			}
			name = token.String()
		}
		child, declaredName := fields.lookup(name)
		if name != declaredName {
			return api.Errorf(api.Invalid, "field %q must be spelled %q: names are case-sensitive",
				fieldPath(in.StackPointer()), declaredName)
		}
		if err := d.checkValue(in, child); err != nil {
			return err
		}
	}
	_, err = in.ReadToken() // closing bracket
	return err
}

// readToken returns the next token. In strict mode it rejects NUL in a string.
func (d jsonDecoder) readToken(in *jsontext.Decoder) (jsontext.Token, error) {
	token, err := in.ReadToken()
	if err == nil && d.strict && token.Kind() == '"' && !isStorable(token.String()) {
		err = api.Errorf(api.Invalid, "field %q contains a NUL character", fieldPath(in.StackPointer()))
	}
	return token, err
}

// fieldTree holds the JSON field names of a Go type and of its nested types.
type fieldTree struct {
	fields map[string]*fieldTree // set for structs
	elem   *fieldTree            // set for slices, arrays and maps
}

// newFieldTree builds the tree for t. The seen map terminates recursive types.
func newFieldTree(t reflect.Type, seen map[reflect.Type]*fieldTree) *fieldTree {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if tree, ok := seen[t]; ok {
		return tree
	}
	tree := &fieldTree{fields: map[string]*fieldTree{}}
	seen[t] = tree
	switch t.Kind() {
	case reflect.Slice, reflect.Array, reflect.Map:
		tree.elem = newFieldTree(t.Elem(), seen)
	case reflect.Struct:
		for _, f := range reflect.VisibleFields(t) {
			name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
			if inlined := f.Anonymous && name == ""; f.IsExported() && name != "-" && !inlined {
				tree.fields[cmp.Or(name, f.Name)] = newFieldTree(f.Type, seen)
			}
		}
	}
	return tree
}

// lookup finds a struct field by name, ignoring case. If there is none, it
// returns the element tree, which may be nil, and name unchanged.
func (t *fieldTree) lookup(name string) (child *fieldTree, declaredName string) {
	if t == nil {
		return nil, name
	}
	if child, ok := t.fields[name]; ok {
		return child, name
	}
	for declaredName, child := range t.fields {
		if strings.EqualFold(name, declaredName) {
			return child, declaredName
		}
	}
	return t.elem, name
}

// jsonError converts a decoding error to an API error that names the field.
// It omits the original message, which could quote part of a secret.
func jsonError(err error) error {
	if e, ok := errors.AsType[*api.Error](err); ok {
		return e
	}
	if e, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		switch field := fieldPath(e.JSONPointer); {
		case errors.Is(e, jsontext.ErrDuplicateName):
			return api.Errorf(api.Invalid, "duplicate field %q", field)
		case field != "":
			return api.Errorf(api.Invalid, "field %q: invalid UTF-8 or JSON syntax", field)
		}
		return api.Errorf(api.Invalid, "invalid UTF-8 or JSON syntax at byte %d", e.ByteOffset)
	}
	if e, ok := errors.AsType[*json.SemanticError](err); ok {
		switch field := fieldPath(e.JSONPointer); {
		case errors.Is(e, json.ErrUnknownName):
			return api.Errorf(api.Invalid, "unknown field %q", field)
		case field != "":
			return api.Errorf(api.Invalid, "field %q has the wrong type or format", field).WithCause(err)
		}
	}
	return api.Errorf(api.Invalid, "request body does not match the endpoint's schema").WithCause(err)
}

// fieldPath formats p for an error message, for example "items.0.name".
func fieldPath(p jsontext.Pointer) string {
	return api.Truncate(strings.Join(slices.Collect(p.Tokens()), "."), 200)
}

// replaceNUL returns the JSON text with each NUL escape replaced by U+FFFD.
func replaceNUL(text []byte) []byte {
	if !bytes.Contains(text, []byte(`\u0000`)) {
		return text
	}
	// The first pair skips escaped backslashes, which do not start an escape.
	return []byte(strings.NewReplacer(`\\`, `\\`, `\u0000`, `\ufffd`).Replace(string(text)))
}
