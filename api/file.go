package api

import (
	"encoding/base64"
	"encoding/hex"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"
)

// File is an uploaded archive. Files are immutable.
type File struct {
	ID string `json:"id"`
	// SHA-256 of the content, in lowercase hex.
	SHA256    string `json:"sha256"`
	SizeBytes int64  `json:"size_bytes"`
	// Whether the file is stored and served encrypted with age. If so, sha256 and
	// size_bytes describe the ciphertext.
	Encrypted bool      `json:"encrypted,omitempty"`
	CreatedAt time.Time `json:"created_at"`
}

// PutFile uploads a tar or tar.gz archive. The body must be non-empty and at
// most 1 GiB; Content-Encoding and Content-Range are rejected. It returns 201
// for new content. If the content is already stored, it returns 200 with the
// existing file, which it repairs if it is corrupt. A corrupt encrypted file
// is instead replaced by a new file. An interrupted upload is discarded and
// must be restarted.
var PutFile = RawEndpoint{
	Method:                http.MethodPut,
	Path:                  "/api/v1/files",
	Scope:                 ScopeDeploy,
	RequestContentType:    "application/octet-stream",
	ContentType:           "application/json",
	Status:                http.StatusCreated,
	AltStatuses:           []int{http.StatusOK},
	Params:                PutFileRequest{},
	Response:              PutFileResponse{},
	Errors:                []Code{TooLarge},
	AllowAppLimitedTokens: true,
}

// PutFileRequest holds the headers of an upload.
type PutFileRequest struct {
	// Expected digest of the body, as sha-256=:BASE64: (RFC 9530). A mismatch
	// fails with invalid. Other algorithms are ignored.
	Digest string `header:"Content-Digest" json:"-"`
	// Encrypt the file at rest and on its way to nodes. Required for file mounts.
	Encrypt bool `query:"encrypt" json:"-"`
}

// SHA256 returns the sha-256 digest from the header in hex, or "" if there is
// none.
func (r PutFileRequest) SHA256() (string, error) { return ParseDigest(r.Digest) }

// ParseDigest returns the sha-256 digest in a Content-Digest header in hex, or ""
// if there is none. It returns an [Invalid] error if the digest is malformed.
func ParseDigest(header string) (string, error) {
	for part := range strings.SplitSeq(header, ",") {
		value, ok := strings.CutPrefix(strings.TrimSpace(part), "sha-256=")
		if !ok {
			continue
		}
		sum, err := base64.StdEncoding.DecodeString(strings.Trim(value, ":"))
		if err != nil || len(sum) != 32 || value != ":"+strings.Trim(value, ":")+":" {
			return "", Errorf(Invalid,
				"%s: sha-256 must be 32 bytes, base64-encoded between colons (sha-256=:…:)",
				HeaderDigest)
		}
		return hex.EncodeToString(sum), nil
	}
	return "", nil
}

// Digest formats a SHA-256 hash as a Content-Digest header value.
func Digest(sha256 []byte) string {
	return "sha-256=:" + base64.StdEncoding.EncodeToString(sha256) + ":"
}

// PutFileResponse is the stored file.
type PutFileResponse struct {
	File
	// Whether the upload created the file. Omitted if the server already had it.
	Created bool `json:"created,omitempty"`
}

// HTTPStatus returns 201 if the file was created and 200 otherwise.
func (r PutFileResponse) HTTPStatus() int { return putStatus(r.Created) }

// ListFiles lists uploaded files, newest first.
var ListFiles = Endpoint[ListFilesRequest, Page[File]]{
	Method: http.MethodGet, Path: "/api/v1/files", Scope: ScopeRead,
}

// ListFilesRequest holds the parameters of [ListFiles].
type ListFilesRequest struct{ PageRequest }

// DeleteFile deletes an uploaded file. It fails with file_in_use if an app, a
// live deployment or one of an app's last 10 revisions uses it. Unused files
// are deleted automatically after 24 hours.
var DeleteFile = Endpoint[DeleteFileRequest, File]{
	Method: http.MethodDelete, Path: "/api/v1/files/{id}", Scope: ScopeDeploy,
	Errors: []Code{NotFound, FileInUse},
}

// DeleteFileRequest identifies the file to delete.
type DeleteFileRequest struct {
	WriteOptions
	ID string `path:"id" json:"-"`
}

// GetFile downloads a file that the calling node is deploying or has deployed.
// Other nodes get not_found. Interrupted downloads can be resumed with Range
// and If-Range. The ETag is `"sha256:<hex>"`, but agents must verify the
// content against the hash in the signed command. See PROTOCOL.md, "Files".
var GetFile = RawEndpoint{
	Method: http.MethodGet, Path: "/agent/v1/files/{id}", ContentType: "application/octet-stream",
	Params: GetFileRequest{}, Ranges: true, Errors: []Code{NotFound},
}

// HeadFile returns the headers of a file download without the content.
var HeadFile = RawEndpoint{
	Method: http.MethodHead, Path: "/agent/v1/files/{id}", ContentType: "application/octet-stream",
	Params: HeadFileRequest{}, Ranges: true, Errors: []Code{NotFound},
}

// GetFileRequest identifies a file and, optionally, a byte range.
type GetFileRequest struct {
	ID string `path:"id" json:"-"`
	// Single byte range, such as bytes=100-.
	Range string `header:"Range" json:"-"`
	// ETag of the partial download. On a mismatch, the whole file is returned.
	IfRange string `header:"If-Range" json:"-"`
	// ETag of the cached copy. On a match, the response is 304.
	IfNoneMatch string `header:"If-None-Match" json:"-"`
}

// HeadFileRequest identifies a file.
type HeadFileRequest struct {
	ID string `path:"id" json:"-"`
	// ETag of the cached copy. On a match, the response is 304.
	IfNoneMatch string `header:"If-None-Match" json:"-"`
}

// FileETag returns the ETag of the file with the given hex hash.
func FileETag(sha256 string) string { return `"sha256:` + sha256 + `"` }

// SymlinkEscapes reports whether the symlink at the relative path name could
// point outside its archive. Agents reject such symlinks. ".." is allowed only at
// the start of the target: after an element that is itself a symlink, ".." could
// resolve to a path outside the archive even though the cleaned path is inside.
func SymlinkEscapes(name, target string) bool {
	rest := strings.Split(target, "/")
	for len(rest) > 0 && (rest[0] == ".." || rest[0] == "." || rest[0] == "") {
		rest = rest[1:]
	}
	return path.IsAbs(target) || slices.Contains(rest, "..") ||
		PathContains("..", path.Join(path.Dir(name), target))
}
