// Package form describes HTML form fields and parses their submitted values.
package form

import (
	"cmp"
	"encoding/json"
	"net/url"
	"strconv"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/bytesize"
)

// Field describes a form control and its label.
//
// For a field of type "file", the file is uploaded before the form is submitted, and
// the field's value is the ID of that upload (a transfer ID). A field of type "body"
// is a file that is sent as the request body, with the other fields in the query.
type Field struct {
	Name, Label string
	Type        string   // "textarea", "body" or an HTML input type; default: text
	Options     []Option // if set, the control is a drop-down list
	Value       string   // initial value; "true" checks a checkbox
	Placeholder string
	Help        string
	Required    bool
}

// Option is an entry in a drop-down list.
type Option struct{ Value, Label string }

// Options builds a list from alternating values and labels.
func Options(pairs ...string) (options []Option) {
	for i := 0; i < len(pairs); i += 2 {
		options = append(options, Option{pairs[i], pairs[i+1]})
	}
	return options
}

// Values reads a submitted form. It checks only syntax, because the API
// validates the request. Call [Values.Err] after reading the fields.
type Values struct {
	Form   url.Values
	Redact bool // replace secrets with a placeholder, for display in a curl command

	err error
}

// Err returns an [api.Invalid] error for the first malformed field, or nil.
func (v *Values) Err() error { return v.err }

// Fail records that a field is malformed.
func (v *Values) Fail(format string, args ...any) {
	v.err = cmp.Or[error](v.err, api.Errorf(api.Invalid, format, args...))
}

// String returns a field without surrounding whitespace.
func (v *Values) String(name string) string { return strings.TrimSpace(v.Form.Get(name)) }

// Text returns a field with its whitespace intact and Unix line endings.
func (v *Values) Text(name string) string { return strings.ReplaceAll(v.Form.Get(name), "\r\n", "\n") }

// Secret is like [Values.Text] but honors Redact.
func (v *Values) Secret(name string) string {
	if v.Redact {
		return "YOUR_" + strings.ToUpper(name)
	}
	return v.Text(name)
}

// OptionalSecret is like [Values.Secret], but an empty field stays empty.
func (v *Values) OptionalSecret(name string) string {
	if v.Form.Get(name) == "" {
		return ""
	}
	return v.Secret(name)
}

// Bool reports whether a checkbox is checked.
func (v *Values) Bool(name string) bool { return v.Form.Get(name) == "true" }

// Int returns an integer field, or 0 if it is empty.
func (v *Values) Int(name string) int {
	n, err := strconv.Atoi(cmp.Or(v.String(name), "0"))
	if err != nil {
		v.Fail("%s must be a whole number", name)
	}
	return n
}

// OptionalInt returns an integer field, or nil if it is empty.
func (v *Values) OptionalInt(name string) *int {
	if v.String(name) == "" {
		return nil
	}
	return new(v.Int(name))
}

// Bytes returns a size such as "512m" or "1.5 GiB", or 0 if the field is empty.
func (v *Values) Bytes(name string) int64 {
	if v.String(name) == "" {
		return 0
	}
	n, err := bytesize.Parse(v.String(name))
	if err != nil {
		v.Fail("%s must be a size (example: 10 GiB)", name)
	}
	return n
}

// OptionalBytes is like [Values.Bytes], but returns nil if the field is empty.
func (v *Values) OptionalBytes(name string) *int64 {
	if v.String(name) == "" {
		return nil
	}
	return new(v.Bytes(name))
}

// List splits a field at commas. It returns nil if there are no items.
func (v *Values) List(name string) []string { return v.split(name, ",") }

// Lines returns the non-empty lines of a field.
func (v *Values) Lines(name string) []string { return v.split(name, "\n") }

func (v *Values) split(name, separator string) (items []string) {
	for item := range strings.SplitSeq(v.Form.Get(name), separator) {
		if item = strings.TrimSpace(item); item != "" {
			items = append(items, item)
		}
	}
	return items
}

// Labels parses comma-separated key=value pairs. It returns nil if there are none.
func (v *Values) Labels(name string) api.Labels {
	pairs := v.List(name)
	if pairs == nil {
		return nil
	}
	labels, err := api.ParseLabels(strings.Join(pairs, ","))
	v.err = cmp.Or(v.err, err)
	return labels
}

// JSON returns a field that holds a JSON document, or {} if it is empty.
func (v *Values) JSON(name string) json.RawMessage {
	var doc json.RawMessage
	if err := json.Unmarshal([]byte(cmp.Or(v.String(name), "{}")), &doc); err != nil {
		v.Fail("%s is not valid JSON: %v", name, err)
	}
	return doc
}
