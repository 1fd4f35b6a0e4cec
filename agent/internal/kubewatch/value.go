package kubewatch

import (
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/beckon-fleet/beckon/api"
)

// maxTextBytes is the length at which strings are truncated. It exceeds the limits
// that Kubernetes sets for names and labels.
const maxTextBytes = 512

// A value is a part of an unstructured object. Its methods take a path of field
// names separated by dots, or "" for the value itself. They return the zero value
// if a field is missing or has an unexpected type.
type value struct{ raw any }

func (v value) get(path string) value {
	if path == "" {
		return v
	}
	for name := range strings.SplitSeq(path, ".") {
		v = v.field(name)
	}
	return v
}

// field returns a field whose name may contain dots.
func (v value) field(name string) value {
	fields, _ := v.raw.(map[string]any)
	return value{fields[name]}
}

func (v value) has(path string) bool { return v.get(path).raw != nil }

func (v value) text(path string) string {
	s, _ := v.get(path).raw.(string)
	return api.Truncate(s, maxTextBytes)
}

func (v value) bool(path string) bool {
	b, _ := v.get(path).raw.(bool)
	return b
}

func (v value) int(path string) int { return v.intOr(path, 0) }

func (v value) intOr(path string, fallback int) int {
	if n, ok := v.get(path).raw.(int64); ok {
		return int(n)
	}
	return fallback
}

// quantity parses a value such as 500m or 16Gi.
func (v value) quantity(path string) *resource.Quantity {
	q, err := resource.ParseQuantity(v.text(path))
	if err != nil || q.Sign() < 0 {
		return &resource.Quantity{}
	}
	return &q
}

func (v value) list(path string) []value {
	items, _ := v.get(path).raw.([]any)
	values := make([]value, len(items))
	for i, item := range items {
		values[i] = value{item}
	}
	return values
}

// find returns the first item of a list whose field has the wanted text.
func (v value) find(path, field, want string) value {
	for _, item := range v.list(path) {
		if item.text(field) == want {
			return item
		}
	}
	return value{}
}

// texts returns the distinct, nonempty values of the given fields in all items of
// the list at path.
func (v value) texts(path string, fields ...string) []string {
	var texts []string
	for _, item := range v.list(path) {
		for _, field := range fields {
			if s := item.text(field); s != "" && !slices.Contains(texts, s) {
				texts = append(texts, s)
			}
		}
	}
	return texts
}

func (v value) textMap(path string) map[string]string {
	fields, _ := v.get(path).raw.(map[string]any)
	if len(fields) == 0 {
		return nil
	}
	texts := make(map[string]string, len(fields))
	for name, field := range fields {
		texts[name] = value{field}.text("")
	}
	return texts
}

// condition returns the status of a condition: True, False, Unknown or "".
func (v value) condition(conditionType string) string {
	return v.find("status.conditions", "type", conditionType).text("status")
}

func (v value) terminating() bool { return v.has("metadata.deletionTimestamp") }
