package api

import (
	"net/http"
	"strings"
	"time"
)

// Transfer limits. See PROTOCOL.md, "Transfers".
const (
	// TransferChunkBytes is the size of every chunk of a transfer but the last.
	// Even when encrypted, a chunk fits within a proxy's 1 MB body limit.
	TransferChunkBytes = 896 << 10
	// TransferTTL is how long the server retains an upload or an export.
	TransferTTL = 24 * time.Hour
)

// A Transfer is a temporary file that the server passes between an operator
// and a node, such as a database dump that is being imported or exported.
type Transfer struct {
	ID string `json:"id"`
	// Bytes stored so far, which is the offset of the next chunk.
	SizeBytes int64 `json:"size_bytes"`
	// A complete transfer cannot be changed.
	Complete bool `json:"complete"`
	// SHA-256 of a complete transfer, in lowercase hex.
	SHA256    string    `json:"sha256,omitempty"`
	ExpiresAt time.Time `json:"expires_at,omitzero"`
}

// CreateTransfer starts the upload of a database dump to import. The transfer is
// deleted after 24 hours.
var CreateTransfer = Endpoint[CreateTransferRequest, Transfer]{
	Method: http.MethodPost, Path: "/api/v1/transfers", Scope: ScopeAdmin, Status: http.StatusCreated,
}

// CreateTransferRequest holds the parameters of [CreateTransfer].
type CreateTransferRequest struct{ WriteOptions }

// GetTransfer returns the progress of an upload or an export.
var GetTransfer = Endpoint[TransferRequest, Transfer]{
	Method: http.MethodGet, Path: "/api/v1/transfers/{id}", Scope: ScopeAdmin, Errors: []Code{NotFound},
}

// TransferRequest identifies a transfer.
type TransferRequest struct {
	ID string `path:"id" json:"-"`
}

// DeleteTransfer deletes an upload or an export before it expires.
var DeleteTransfer = Endpoint[DeleteTransferRequest, Transfer]{
	Method: http.MethodDelete, Path: "/api/v1/transfers/{id}", Scope: ScopeAdmin, Errors: []Code{NotFound},
}

// DeleteTransferRequest identifies the transfer to delete.
type DeleteTransferRequest struct {
	WriteOptions
	ID string `path:"id" json:"-"`
}

// PutTransferContent appends the body to an upload. Send the whole file with
// complete=true, or send it in parts. The size of every part but the last must be
// a multiple of 917504 bytes. After a failure, get the transfer and continue from
// its size_bytes.
var PutTransferContent = RawEndpoint{
	Method: http.MethodPut, Path: "/api/v1/transfers/{id}/content", Scope: ScopeAdmin,
	RequestContentType: "application/octet-stream", ContentType: "application/json",
	Params: PutTransferRequest{}, Response: Transfer{}, Errors: []Code{NotFound, Conflict, InvalidState, TooLarge},
}

// PutTransferRequest specifies the position of a part within an upload.
type PutTransferRequest struct {
	ID string `path:"id" json:"-"`
	// Position of the part in the unencrypted file, in bytes. The request fails
	// with conflict unless it equals the transfer's size_bytes.
	Offset int64 `query:"offset" json:"-"`
	// Whether this is the last part, which may be empty.
	Complete bool `query:"complete" json:"-"`
}

// GetTransferContent downloads a complete export, decrypted. The ETag is
// `"sha256:<hex>"`. Downloads are audited.
var GetTransferContent = RawEndpoint{
	Method: http.MethodGet, Path: "/api/v1/transfers/{id}/content", Scope: ScopeAdmin,
	ContentType: "application/octet-stream", Params: GetFileRequest{}, Ranges: true,
	Errors: []Code{NotFound, InvalidState},
}

// GetUpload returns the progress of an upload that the server expects from the
// calling node. Other nodes get not_found.
var GetUpload = Endpoint[TransferRequest, Transfer]{
	Method: http.MethodGet, Path: "/agent/v1/transfers/{id}", Errors: []Code{NotFound},
}

// PutUploadChunk appends one chunk, encrypted in the age format (age-encryption.org),
// to an upload that the server expects from the calling node. See PROTOCOL.md,
// "Transfers".
var PutUploadChunk = RawEndpoint{
	Method: http.MethodPut, Path: "/agent/v1/transfers/{id}/content",
	RequestContentType: "application/octet-stream", ContentType: "application/json",
	Params: PutTransferRequest{}, Response: Transfer{}, Errors: []Code{NotFound, Conflict, InvalidState, TooLarge},
}

// GetDownload returns the ciphertext of a transfer that a command has granted to
// the calling node. Other nodes get not_found. Agents must verify the content
// against the digest in the signed command. See PROTOCOL.md, "Transfers".
var GetDownload = RawEndpoint{
	Method: http.MethodGet, Path: "/agent/v1/transfers/{id}/content", ContentType: "application/octet-stream",
	Params: GetFileRequest{}, Ranges: true, Errors: []Code{NotFound},
}

// Download identifies an encrypted file for a node to fetch. Its key is in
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
