package api

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"maps"
	"reflect"
	"slices"
)

// Unmarshal decodes a signed document, command payload or command result into v.
// Unlike encoding/json, it rejects duplicate object names and matches field
// names case-sensitively, so that two parsers cannot disagree about the content.
// Unknown fields are ignored, and invalid UTF-8 is replaced with U+FFFD.
func Unmarshal(data []byte, v any) error {
	return json.Unmarshal(data, v, jsontext.AllowInvalidUTF8(true))
}

// decodeLenient decodes the next value as [unmarshalLenient] does. If the decoder is
// strict (see [isStrict]), an undecodable field is an error instead.
func decodeLenient(in *jsontext.Decoder, v any, required ...string) (dropped []string, err error) {
	if isStrict(in) {
		return nil, json.UnmarshalDecode(in, v)
	}
	data, err := in.ReadValue()
	if err != nil {
		return nil, err
	}
	return unmarshalLenient(data, v, required...)
}

// isStrict reports whether the decoder rejects unknown fields, as on the fast path
// of [RequestDecoder]. If so, types that normally skip undecodable fields (see
// [decodeLenient]) fail instead, and need not buffer their input for a second pass.
func isStrict(in *jsontext.Decoder) bool {
	strict, _ := json.GetOption(in.Options(), json.RejectUnknownMembers)
	return strict
}

// unmarshalLenient is like [Unmarshal] but skips fields that cannot be decoded
// and returns their names in sorted order. It fails if data is not a JSON
// object, contains duplicate names at any depth, or has an undecodable value in
// one of the required fields.
func unmarshalLenient(data []byte, v any, required ...string) (dropped []string, err error) {
	dst := reflect.ValueOf(v).Elem()
	saved := reflect.New(dst.Type()).Elem()
	saved.Set(dst)
	if Unmarshal(data, v) == nil {
		return nil, nil
	}
	dst.Set(saved)

	// Slow path: decode one field at a time.
	var fields map[string]jsontext.Value
	if err := Unmarshal(data, &fields); err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		saved.Set(dst)
		field := map[string]jsontext.Value{name: fields[name]}
		encoded, err := json.Marshal(field, jsontext.AllowInvalidUTF8(true))
		if err == nil {
			err = Unmarshal(encoded, v)
		}
		if err == nil {
			continue
		}
		dst.Set(saved) // discard the partially decoded value
		if slices.Contains(required, name) {
			return nil, Errorf(Invalid, "%s has an invalid value", name).WithCause(err)
		}
		dropped = append(dropped, name)
	}
	return dropped, nil
}
