package compose

import (
	"encoding/base64"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"
)

// object is an ordered YAML mapping. Fields with empty values are omitted; to
// write an empty value, use a pointer to it.
type object []field

type field struct {
	key   string
	value any
}

// toNode converts objects, maps with string keys, slices, pointers and scalars
// to YAML. It escapes "$" in string values so that Compose does not interpolate
// them.
func toNode(value any) *yaml.Node {
	n := &yaml.Node{Kind: yaml.MappingNode}
	if o, ok := value.(object); ok {
		for _, f := range o {
			v := reflect.ValueOf(f.value)
			if !v.IsValid() || v.IsZero() {
				continue
			}
			child := toNode(f.value)
			if v.Kind() == reflect.Pointer || child.Kind == yaml.ScalarNode || len(child.Content) > 0 {
				n.Content = append(n.Content, stringNode(f.key), child)
			}
		}
		return n
	}
	switch v := reflect.ValueOf(value); v.Kind() {
	case reflect.Pointer:
		return toNode(v.Elem().Interface())
	case reflect.String:
		return stringNode(strings.ReplaceAll(v.String(), "$", "$$"))
	case reflect.Map:
		entries := map[string]any{}
		for key, entry := range v.Seq2() {
			entries[key.String()] = entry.Interface()
		}
		for _, key := range slices.Sorted(maps.Keys(entries)) {
			n.Content = append(n.Content, stringNode(key), toNode(entries[key]))
		}
	case reflect.Slice:
		n.Kind = yaml.SequenceNode
		for _, item := range v.Seq2() {
			n.Content = append(n.Content, toNode(item.Interface()))
		}
	default:
		n.Kind, n.Value = yaml.ScalarNode, fmt.Sprint(value)
	}
	return n
}

var (
	plainText   = regexp.MustCompile(`^([A-Za-z_/]|\./)[\w./:@=-]*$`)
	yamlBoolean = regexp.MustCompile(`^(?i:y|n|yes|no|on|off)$`)
	blockText   = regexp.MustCompile(`^[!-~][ -~\n\t]*$`)
)

// stringNode chooses the most readable style that is sure to preserve s.
func stringNode(s string) *yaml.Node {
	n := &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: s}
	switch {
	case !utf8.ValidString(s):
		n.Tag, n.Value = "!!binary", base64.StdEncoding.EncodeToString([]byte(s))
	case strings.Contains(s, "\n") && blockText.MatchString(s):
		n.Style = yaml.LiteralStyle
	case !plainText.MatchString(s) || yamlBoolean.MatchString(s):
		n.Style = yaml.DoubleQuotedStyle
	}
	return n
}
