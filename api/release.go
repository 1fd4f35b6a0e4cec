package api

import (
	"net/http"
	"regexp"
	"strings"
	"time"
)

// MaxAgentBinary is the size limit of an agent binary, in bytes.
const MaxAgentBinary = 256 << 20

// AgentRelease is a version of the agent that the server can install on nodes.
type AgentRelease struct {
	// Semantic version without a leading "v".
	Version string `json:"version"`
	// One binary per platform, ordered by platform.
	Binaries []AgentBinary `json:"binaries"`
	// Whether the release was installed with the server rather than uploaded.
	Bundled bool `json:"bundled,omitempty"`
	// Whether install commands use this release.
	Default bool `json:"default,omitempty"`
	// Number of active nodes that run this version.
	Nodes     int       `json:"nodes"`
	CreatedAt time.Time `json:"created_at"`
}

// AgentBinary is the agent's executable for one platform.
type AgentBinary struct {
	// Operating system, as in GOOS.
	OS string `json:"os"`
	// CPU architecture, as in GOARCH.
	Arch string `json:"arch"`
	// SHA-256 of the file, in lowercase hex. [GetPublicFile] downloads it.
	SHA256    string `json:"sha256"`
	SizeBytes int64  `json:"size_bytes"`
}

// Platform returns the binary's platform in the form linux/amd64.
func (b AgentBinary) Platform() string { return b.OS + "/" + b.Arch }

var semanticVersion = regexp.MustCompile(`^\d+\.\d+\.\d+(-[0-9A-Za-z.-]+)?(\+[0-9A-Za-z.-]+)?$`)

// ParseVersion returns a semantic version without its optional leading "v". It
// returns an [Invalid] error for anything else.
func ParseVersion(s string) (string, error) {
	version := strings.TrimPrefix(s, "v")
	if len(version) > 64 || !semanticVersion.MatchString(version) {
		return "", Errorf(Invalid, "invalid version %q (example: 1.2.3)", Truncate(s, 64))
	}
	return version, nil
}

// AddAgentBinary uploads an agent binary of at most 256 MiB and adds it to the
// release of its version. The server reads the version and platform from the file.
// It returns 201 for a new binary and 200 for one that it already has. A different
// binary for the same version and platform fails with conflict.
var AddAgentBinary = RawEndpoint{
	Method: http.MethodPost, Path: "/api/v1/releases", Scope: ScopeAdmin,
	RequestContentType: "application/octet-stream", ContentType: "application/json",
	Status: http.StatusCreated, AltStatuses: []int{http.StatusOK},
	Params: AddAgentBinaryRequest{}, Response: AddAgentBinaryResponse{},
	Errors: []Code{TooLarge, Conflict},
}

// AddAgentBinaryRequest holds the parameters of [AddAgentBinary].
type AddAgentBinaryRequest struct {
	// Expected digest of the body, as sha-256=:BASE64: (RFC 9530).
	Digest string `header:"Content-Digest" json:"-"`
	// Version to assign if the binary has no embedded version. If it has one, the
	// two must match.
	Version string `query:"version" json:"-"`
}

// AddAgentBinaryResponse is an uploaded binary and its release.
type AddAgentBinaryResponse struct {
	Binary  AgentBinary  `json:"binary"`
	Release AgentRelease `json:"release"`
	// Omitted if the server already had the binary.
	Created bool `json:"created,omitempty"`
}

// HTTPStatus returns 201 if the binary was added and 200 otherwise.
func (r AddAgentBinaryResponse) HTTPStatus() int { return putStatus(r.Created) }

// ListAgentReleases lists agent releases, most recently added first.
var ListAgentReleases = Endpoint[ListAgentReleasesRequest, Page[AgentRelease]]{
	Method: http.MethodGet, Path: "/api/v1/releases", Scope: ScopeRead,
}

// ListAgentReleasesRequest holds the parameters of [ListAgentReleases].
type ListAgentReleasesRequest struct{ PageRequest }

// DeleteAgentRelease deletes a release and its binaries. Nodes that run it are not
// affected. It fails with invalid_state if the release is bundled with the running
// server or a node has yet to upgrade to it.
var DeleteAgentRelease = Endpoint[DeleteAgentReleaseRequest, AgentRelease]{
	Method: http.MethodDelete, Path: "/api/v1/releases/{version}", Scope: ScopeAdmin,
	Errors: []Code{NotFound, InvalidState},
}

// DeleteAgentReleaseRequest identifies the release to delete.
type DeleteAgentReleaseRequest struct {
	WriteOptions
	Version string `path:"version" json:"-"`
}

// GetPublicFile downloads an agent binary or an install script by its
// SHA-256. The endpoint needs no credentials or protocol headers, and it is
// the same in every protocol version. The caller must verify the content. See
// PROTOCOL.md, "Agent upgrades".
var GetPublicFile = RawEndpoint{
	Method: http.MethodGet, Path: "/agent/v1/releases/{sha256}", ContentType: "application/octet-stream",
	Params: GetPublicFileRequest{}, Ranges: true, Public: true, Errors: []Code{NotFound},
}

// GetPublicFileRequest identifies a file and, optionally, a byte range.
type GetPublicFileRequest struct {
	// SHA-256 of the file, in lowercase hex.
	SHA256 string `path:"sha256" json:"-"`
	// Single byte range, such as bytes=100-.
	Range string `header:"Range" json:"-"`
	// ETag of the partial download. On a mismatch, the whole file is returned.
	IfRange string `header:"If-Range" json:"-"`
}
