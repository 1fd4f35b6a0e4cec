package api

// Envelope is a JSON document signed by the server. Every message that changes
// a node's state is sent in one. See PROTOCOL.md, "Envelopes".
type Envelope struct {
	// The signed document. It is embedded as a string so that its exact bytes
	// survive re-encoding of the envelope; `jq -j .data` extracts them.
	Data string `json:"data"`
	// Positive sequence number that increases per node and document type.
	Seq int64 `json:"seq"`
	// Ed25519 signature, 64 bytes.
	Signature []byte `json:"signature"`
	// ID of the signing key.
	Key string `json:"key"`
}
