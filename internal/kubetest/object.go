package kubetest

import (
	"encoding/json"
	"strings"
)

// Object is a Kubernetes object as decoded from JSON.
type Object map[string]any

// Get returns the field at a dot-separated path, or nil if it does not exist.
func (o Object) Get(path string) any {
	var value any = map[string]any(o)
	for name := range strings.SplitSeq(path, ".") {
		fields, _ := value.(map[string]any)
		value = fields[name]
	}
	return value
}

// Set sets the field at a dot-separated path to a copy of value and returns o. It
// creates missing parents. A nil value deletes the field.
func (o Object) Set(path string, value any) Object {
	names := strings.Split(path, ".")
	fields, last := map[string]any(o), names[len(names)-1]
	for _, name := range names[:len(names)-1] {
		child, ok := fields[name].(map[string]any)
		if !ok {
			child = map[string]any{}
			fields[name] = child
		}
		fields = child
	}
	if value == nil {
		delete(fields, last)
	} else {
		fields[last] = convert[any](value)
	}
	return o
}

// Clone returns a deep copy of o.
func (o Object) Clone() Object { return convert[Object](o) }

// Kind returns the object's kind, such as Pod.
func (o Object) Kind() string { return o.text("kind") }

// Namespace returns the object's namespace, which is empty if it is cluster-scoped.
func (o Object) Namespace() string { return o.text("metadata.namespace") }

// Name returns the object's name.
func (o Object) Name() string { return o.text("metadata.name") }

func (o Object) key() key { return key{o.Namespace(), o.Name()} }

func (o Object) text(path string) string {
	text, _ := o.Get(path).(string)
	return text
}

// mergePatch applies a JSON merge patch (RFC 7386) to target.
func mergePatch(target, patch map[string]any) map[string]any {
	if target == nil {
		target = map[string]any{}
	}
	for name, value := range patch {
		switch value := value.(type) {
		case nil:
			delete(target, name)
		case map[string]any:
			child, _ := target[name].(map[string]any)
			target[name] = mergePatch(child, value)
		default:
			target[name] = value
		}
	}
	return target
}

// convert copies a value through JSON. It panics on failure, which is a bug in the test.
func convert[T any](value any) (result T) {
	if err := json.Unmarshal(encode(value), &result); err != nil {
		panic(err)
	}
	return result
}

func encode(value any) []byte {
	data, err := json.Marshal(value)
	if err != nil {
		panic(err)
	}
	return data
}
