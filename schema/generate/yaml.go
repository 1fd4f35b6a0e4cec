package main

import (
	"bytes"

	"go.yaml.in/yaml/v4"
)

// object is a YAML mapping that preserves insertion order, so that the documents
// list paths and fields in the same order as package api.
type object []entry

type entry struct {
	key   string
	value any
}

type list []any

func (o *object) add(key string, value any) { *o = append(*o, entry{key, value}) }

// marshalYAML encodes o as a YAML document.
func marshalYAML(o object) ([]byte, error) {
	node, err := yamlNode(o)
	if err != nil {
		return nil, err
	}
	var buf bytes.Buffer
	enc := yaml.NewEncoder(&buf)
	enc.SetIndent(2)
	if err := enc.Encode(node); err != nil {
		return nil, err
	}
	if err := enc.Close(); err != nil {
		return nil, err
	}
	return buf.Bytes(), nil
}

// yamlNode converts an object, list or scalar to a YAML node.
func yamlNode(v any) (*yaml.Node, error) {
	node := new(yaml.Node)
	var children list
	switch v := v.(type) {
	case object:
		node.Kind = yaml.MappingNode
		for _, e := range v {
			children = append(children, e.key, e.value)
		}
	case list:
		node.Kind, children = yaml.SequenceNode, v
	case string:
		node.SetString(v)
	default:
		return node, node.Encode(v)
	}
	for _, child := range children {
		n, err := yamlNode(child)
		if err != nil {
			return nil, err
		}
		node.Content = append(node.Content, n)
	}
	return node, nil
}
