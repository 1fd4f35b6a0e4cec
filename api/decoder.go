package api

import (
	"bytes"
	"cmp"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"reflect"
	"slices"
	"strings"
)

// UnmarshalStrict decodes operator input into v with the field checks of a strict
// [RequestDecoder]. Errors have the code [Invalid] and name the offending field.
func UnmarshalStrict(data []byte, v any) error {
	return NewRequestDecoder(reflect.TypeOf(v), true).unmarshal(data, v)
}

// RequestDecoder decodes request bodies of one type.
//
// It rejects input that two parsers could interpret differently: duplicate
// fields, field names in the wrong case, invalid UTF-8, trailing data, and a
// top-level value that is not an object. See PROTOCOL.md, "Request bodies".
//
// A strict decoder also rejects unknown fields, null as a map value or array
// element, and NUL characters, which PostgreSQL cannot store. Otherwise unknown
// fields are ignored and NUL becomes U+FFFD, so that the server does not reject an
// agent's command result because of a stray byte in its log output.
type RequestDecoder struct {
	strict bool
	fields *fieldTree
}

// NewRequestDecoder returns a decoder for the request type t.
func NewRequestDecoder(t reflect.Type, strict bool) RequestDecoder {
	return RequestDecoder{strict: strict, fields: newFieldTree(t, map[reflect.Type]*fieldTree{})}
}

// Decode decodes body into the zero value that req points to, treating an empty
// body as an empty object. It returns [Invalid], naming the offending field if
// there is one.
func (d RequestDecoder) Decode(body []byte, req any) error {
	if len(bytes.TrimSpace(body)) == 0 {
		return nil
	}
	if jsontext.Value(body).Kind() != '{' {
		return Errorf(Invalid, "request body must be a JSON object")
	}
	return d.unmarshal(body, req)
}

func (d RequestDecoder) unmarshal(body []byte, req any) error {
	if !d.strict {
		body = replaceNUL(body)
		// Fast path: most bodies have only known, well-formed fields. They need no
		// separate case check, because a name in the wrong case counts as unknown.
		if json.Unmarshal(body, req, json.RejectUnknownMembers(true)) == nil {
			return nil
		}
		reflect.ValueOf(req).Elem().SetZero()
	}
	if err := d.checkValue(jsontext.NewDecoder(bytes.NewBuffer(body)), d.fields); err != nil {
		return jsonError(err)
	}
	if err := json.Unmarshal(body, req, json.RejectUnknownMembers(d.strict)); err != nil {
		return jsonError(err)
	}
	return nil
}

// checkValue consumes the next value. It rejects input that json.Unmarshal would
// accept: names that differ from a known field only in case and, in strict mode,
// NUL characters and null elements, which would silently become zero values.
func (d RequestDecoder) checkValue(in *jsontext.Decoder, fields *fieldTree) error {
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
			return Errorf(Invalid, "field %q must be spelled %q: names are case-sensitive",
				fieldPath(in.StackPointer()), declaredName)
		}
		isNull := in.PeekKind() == 'n'
		if err := d.checkValue(in, child); err != nil {
			return err
		}
		if isNull && d.strict && fields != nil && fields.elem != nil {
			return Errorf(Invalid, "field %q must not be null", fieldPath(in.StackPointer()))
		}
	}
	_, err = in.ReadToken() // closing bracket
	return err
}

// readToken returns the next token. In strict mode it rejects NUL in a string.
func (d RequestDecoder) readToken(in *jsontext.Decoder) (jsontext.Token, error) {
	token, err := in.ReadToken()
	if err == nil && d.strict && token.Kind() == '"' && strings.ContainsRune(token.String(), 0) {
		err = Errorf(Invalid, "field %q contains a NUL character", fieldPath(in.StackPointer()))
	}
	return token, err
}

// fieldTree holds the JSON field names of a Go type and of its nested types.
type fieldTree struct {
	fields map[string]*fieldTree // set for structs
	elem   *fieldTree            // set for slices, arrays and maps
}

// newFieldTree builds the tree for t. The seen map prevents infinite recursion
// on self-referential types.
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
		if t != reflect.TypeFor[jsontext.Value]() { // raw JSON is checked when it is decoded
			tree.elem = newFieldTree(t.Elem(), seen)
		}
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
func jsonError(err error) *Error {
	if e, ok := errors.AsType[*Error](err); ok {
		return e
	}
	if e, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		switch field := fieldPath(e.JSONPointer); {
		case errors.Is(e, jsontext.ErrDuplicateName):
			return Errorf(Invalid, "duplicate field %q", field)
		case field != "":
			return Errorf(Invalid, "field %q: invalid UTF-8 or JSON syntax", field)
		}
		return Errorf(Invalid, "invalid UTF-8 or JSON syntax at byte %d", e.ByteOffset)
	}
	if e, ok := errors.AsType[*json.SemanticError](err); ok {
		switch field := fieldPath(e.JSONPointer); {
		case errors.Is(e, json.ErrUnknownName):
			return Errorf(Invalid, "unknown field %q", field)
		case field != "":
			return Errorf(Invalid, "field %q has the wrong type or format", field).WithCause(err)
		}
	}
	return Errorf(Invalid, "JSON value does not match the expected schema").WithCause(err)
}

// fieldPath formats p for an error message, for example "items.0.name".
func fieldPath(p jsontext.Pointer) string {
	return Truncate(strings.Join(slices.Collect(p.Tokens()), "."), 200)
}

// replaceNUL returns the JSON text with each NUL escape replaced by U+FFFD.
func replaceNUL(text []byte) []byte {
	if !bytes.Contains(text, []byte(`\u0000`)) {
		return text
	}
	// Replacing an escaped backslash with itself consumes it, so that it is not
	// mistaken for the start of a NUL escape.
	return []byte(strings.NewReplacer(`\\`, `\\`, `\u0000`, `\ufffd`).Replace(string(text)))
}
