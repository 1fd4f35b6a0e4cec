// Package api defines Beckon's wire protocol: endpoints, request and response
// types, headers and error codes. It imports only the standard library. It
// also contains logic that the server and the agent must share, such as spec
// validation.
//
// `make generate` derives the OpenAPI documents from the types, doc comments
// and struct tags in this package. A tag such as limit:"1..32" documents the
// range of a number or the length of a string, slice or map. The type's
// Validate method enforces it.
//
// # Layout
//
// Most files declare the endpoints and types of one resource, as node.go does. The
// suffix _command marks the commands that agents run for a resource, and _operator
// the operator API of a feature that also has an agent API. The spec files define
// [AppSpec]. All resources share these files:
//
//   - endpoint.go and endpoints.go: [Endpoint] and the lists of all endpoints
//   - kinds.go: [Kind] and the list of all command kinds
//   - protocol.go: versions, headers, intervals and limits
//   - error.go: error codes and their HTTP statuses
//   - decoder.go and json.go: decoding of requests and JSON
//   - name.go and text.go: names, labels, and the text of messages
package api
