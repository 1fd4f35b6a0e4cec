package main

import (
	"reflect"

	"github.com/beckon-fleet/beckon/api"
)

// agentEmbeddedTypes returns the types that the agent API sends inside signed
// envelopes, encrypted data and raw JSON fields.
func agentEmbeddedTypes() []reflect.Type {
	return append(commandTypes(),
		reflect.TypeFor[api.TrustDocument](),
		reflect.TypeFor[api.Command](),
		reflect.TypeFor[api.RevisionContent](),
		reflect.TypeFor[api.BuildInput](),
		reflect.TypeFor[api.Config](),
		reflect.TypeFor[api.SecretsDocument](),
		reflect.TypeFor[api.SecretSets](),
		reflect.TypeFor[api.AccessDocument](),
		reflect.TypeFor[api.RoutesDocument](),
		reflect.TypeFor[api.PeersDocument](),
		reflect.TypeFor[api.UpgradeDocument](),
		reflect.TypeFor[api.KeyPair](),
	)
}

// operatorEmbeddedTypes returns the types that the operator API sends inside
// audit exports, log streams and raw JSON fields.
func operatorEmbeddedTypes() []reflect.Type {
	return append(commandTypes(),
		reflect.TypeFor[api.AuditHead](),
		reflect.TypeFor[api.AuditCheckpoint](),
		reflect.TypeFor[api.TrustDocument](),
		reflect.TypeFor[api.AppLogLine](),
	)
}

// commandTypes returns the payload and result types of all command kinds.
func commandTypes() (types []reflect.Type) {
	for _, kind := range api.Kinds {
		payload, result := kind.Types()
		types = append(types, payload, result)
	}
	return types
}

// eventKind registers the EventKind component and returns a reference to it.
// It has no Go type, because agents can define their own kinds.
func (s *schemaBuilder) eventKind() object {
	var kinds list
	for _, kind := range api.EventKinds() {
		kinds = append(kinds, kind)
	}
	s.built["EventKind"] = object{
		{"description", "EventKind is the type of an event."},
		{"anyOf", list{
			object{{"description", "Recorded by the server."}, {"type", "string"}, {"enum", kinds}},
			object{{"description", "Reported by an agent."}, {"type", "string"}, {"pattern", "^agent_"}},
		}},
	}
	return object{{"$ref", "#/components/schemas/EventKind"}}
}
