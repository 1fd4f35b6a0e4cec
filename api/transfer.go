package api

import (
	"strings"
	"time"
)

// Transfer limits. See PROTOCOL.md, "Transfers".
const (
	// TransferChunkBytes is a chunk size that passes a proxy with a 1 MB body limit.
	TransferChunkBytes = 896 << 10
	// TransferTTL is how long the server retains an upload or an export.
	TransferTTL = 24 * time.Hour
)

// A Transfer is a temporary file on its way between an operator and a node.
type Transfer struct {
	ID string `json:"id"`
	// Bytes stored so far, which is the offset of the next chunk.
	SizeBytes int64 `json:"size_bytes"`
	// A complete transfer cannot be changed.
	Complete bool `json:"complete"`
	// SHA-256 of a complete transfer, in lowercase hex.
	SHA256    string    `json:"sha256,omitempty"`
	ExpiresAt time.Time `json:"expires_at"`
}

// Download identifies an age-encrypted file for a node to fetch. Its key is in
// [CommandSecrets.FileKeys], under the transfer ID.
type Download struct {
	TransferID string `json:"transfer_id"`
	// SHA-256 of the ciphertext, in lowercase hex.
	SHA256 string `json:"sha256"`
	// Size of the ciphertext.
	SizeBytes int64 `json:"size_bytes"`
}

func (d *Download) validate(v validator) {
	if d != nil {
		v.id("transfer_id", d.TransferID)
		v.check(sha256Pattern.MatchString(d.SHA256), "sha256", "must be 64 lowercase hex digits")
		v.check(d.SizeBytes > 0, "size_bytes", "must be positive")
	}
}

// Upload tells a node where to send a file.
type Upload struct {
	TransferID string `json:"transfer_id"`
	// Public key (an age recipient) with which to encrypt the file.
	Recipient string `json:"recipient"`
}

func (u Upload) validate(v validator) {
	v.id("transfer_id", u.TransferID)
	v.check(strings.HasPrefix(u.Recipient, "age1"), "recipient", "must be an age public key")
}
