package inventory

import (
	"encoding/json/v2"
	"fmt"
	"reflect"
	"strings"

	"github.com/beckon-fleet/beckon/api"
)

// maxStringBytes limits each string in a resource.
const maxStringBytes = 1024

// resource is a validated and sanitized [api.KubeResource].
type resource struct {
	key  api.KubeResourceKey
	json string
}

// encodeResources prepares resources for storage. It modifies its argument.
//
// It returns [api.Invalid] only for a key that Kubernetes would not allow. Any other
// unusual value is repaired, because rejecting one object would block the whole
// inventory. Encoding the resource again drops the fields outside the allow-list.
func encodeResources(resources []api.KubeResource) ([]resource, error) {
	encoded := make([]resource, len(resources))
	for i := range resources {
		r := &resources[i]
		if !r.Valid() {
			return nil, api.Errorf(api.Invalid, "invalid resource %s", describeKey(r.KubeResourceKey))
		}
		sanitize(reflect.ValueOf(r))
		data, err := json.Marshal(r)
		if err == nil && len(data) > api.MaxKubeResourceBytes {
			data, err = json.Marshal(api.KubeResource{
				KubeResourceKey: r.KubeResourceKey, UID: r.UID, CreatedAt: r.CreatedAt,
				Owner: r.Owner, Status: r.Status, Truncated: true,
			})
		}
		if err != nil {
			return nil, fmt.Errorf("encode %s: %w", describeKey(r.KubeResourceKey), err)
		}
		encoded[i] = resource{r.KubeResourceKey, string(data)}
	}
	return encoded, nil
}

// describeKey formats an untrusted key for an error message.
func describeKey(key api.KubeResourceKey) string {
	return fmt.Sprintf("%q", api.Truncate(strings.Join(strings.Fields(sortKey(key)), "/"), 400))
}

// sanitize makes every string that is reachable from v one printable line.
func sanitize(v reflect.Value) {
	switch v.Kind() {
	case reflect.String:
		v.SetString(api.OneLine(v.String(), maxStringBytes))
	case reflect.Pointer:
		sanitize(v.Elem())
	case reflect.Slice:
		for i := range v.Len() {
			sanitize(v.Index(i))
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if field := v.Field(i); field.CanSet() {
				sanitize(field)
			}
		}
	case reflect.Map:
		labels := make(map[string]string, v.Len())
		for key, value := range v.Interface().(map[string]string) {
			labels[api.OneLine(key, maxStringBytes)] = api.OneLine(value, maxStringBytes)
		}
		v.Set(reflect.ValueOf(labels))
	}
}

// sortKey orders resources by kind, namespace and name. A space sorts before every
// character that a kind, namespace or name can contain.
func sortKey(key api.KubeResourceKey) string {
	return string(key.Kind) + " " + key.Namespace + " " + key.Name
}

// keyRange selects the resources of one kind whose sort key is in [start, end).
type keyRange struct {
	kind       api.KubeKind
	start, end string
}

// rangeOf selects the resources of a kind in a namespace, or in all namespaces if
// namespace is empty.
func rangeOf(kind api.KubeKind, namespace string) keyRange {
	prefix := string(kind)
	if namespace != "" {
		prefix += " " + namespace
	}
	return keyRange{kind, prefix + " ", prefix + "!"} // "!" follows the space in ASCII
}

// rangeOfKey selects one resource.
func rangeOfKey(key api.KubeResourceKey) keyRange {
	return keyRange{key.Kind, sortKey(key), sortKey(key) + " "}
}
