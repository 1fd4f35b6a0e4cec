package main

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

// envelopeTags are the tags of all signed documents.
var envelopeTags = []seal.Tag{
	seal.TagCommand, seal.TagTrust, seal.TagConfig, seal.TagRevoked, seal.TagSecrets, seal.TagAudit,
	seal.TagAuditHead, seal.TagAccess, seal.TagRoutes, seal.TagPeers, seal.TagUpgrade,
}

// messagesDocument returns an OpenAPI document for scripts/baseline.sh. oasdiff
// checks only the schemas that an operation refers to, so this document has a
// fictitious operation for each part of the protocol that no endpoint describes.
func messagesDocument(root string) ([]byte, error) {
	source, err := readSource(filepath.Join(root, "api"))
	if err != nil {
		return nil, err
	}
	schemas := newSchemaBuilder(source)
	var paths object
	for _, kind := range api.Kinds {
		payload, result := kind.Types()
		paths.add("/commands/"+kind.Name()+"/payload", echoOperation(schemas.schemaFor(payload)))
		paths.add("/commands/"+kind.Name()+"/result", echoOperation(schemas.schemaFor(result)))
	}
	seen := commandTypes()
	for _, t := range slices.Concat(agentEmbeddedTypes(), operatorEmbeddedTypes()) {
		if !slices.Contains(seen, t) {
			seen = append(seen, t)
			paths.add("/documents/"+componentName(t), echoOperation(schemas.schemaFor(t)))
		}
	}
	var codes []string
	for _, code := range api.Codes() {
		codes = append(codes, fmt.Sprintf("%d %s", code.Status(), string(code)))
	}
	paths.add("/error-codes", echoOperation(enumOf(codes)))
	paths.add("/capabilities", echoOperation(enumOf(slices.Concat(api.Capabilities(), api.KubeCapabilities()))))
	paths.add("/envelope-tags", echoOperation(enumOf(envelopeTags)))
	if err := errors.Join(schemas.errs...); err != nil {
		return nil, err
	}
	return marshalYAML(object{
		{"openapi", "3.1.0"},
		{"info", object{{"title", "Beckon messages"}, {"version", strconv.Itoa(api.Protocol)}}},
		{"paths", paths},
		{"components", object{{"schemas", schemas.components()}}},
	})
}

// echoOperation returns a path item that both accepts and returns schema, because
// either the sender or the receiver of a message can run the newer version, so schema
// changes must be compatible in both directions.
func echoOperation(schema object) object {
	body := content("application/json", schema)
	return object{{"post", object{
		{"requestBody", object{{"content", body}}},
		{"responses", object{{"200", object{{"description", "OK"}, {"content", body}}}}},
	}}}
}

func enumOf[S ~string](values []S) object {
	var enum list
	for _, v := range slices.Compact(slices.Sorted(slices.Values(values))) {
		enum = append(enum, string(v))
	}
	return object{{"type", "string"}, {"enum", enum}}
}
