package api

import (
	"net/http"
	"regexp"
	"strings"
	"time"
)

// RegistryHost is the host name by which image references select the built-in
// registry, as in beckon.internal/shop/web:1.4. It is never resolved with DNS.
// See PROTOCOL.md, "Registry".
const RegistryHost = "beckon.internal"

// IsInternalImage reports whether an image reference selects the built-in registry.
func IsInternalImage(reference string) bool { return strings.HasPrefix(reference, RegistryHost+"/") }

// InternalImage returns the reference to a manifest in the built-in registry.
func InternalImage(repository, digest string) string {
	return RegistryHost + "/" + repository + "@" + digest
}

// BuildRepository returns the repository that holds the images built for an app.
// Operators can read it but cannot push to it.
func BuildRepository(app string) string { return app + ".build" }

// MirrorRepository returns the repository that holds the images copied from other
// registries for an app. Operators can read it but cannot push to it.
func MirrorRepository(app string) string { return app + ".mirror" }

// RepositoryApp returns the name of the app that a repository belongs to: the text
// before the first "/" or ".". An app-limited token can use only the repositories
// of its apps.
func RepositoryApp(repository string) string {
	if i := strings.IndexAny(repository, "/."); i >= 0 {
		return repository[:i]
	}
	return repository
}

var digestPattern = regexp.MustCompile(`^sha256:[0-9a-f]{64}$`)

// ValidDigest reports whether s has the form sha256:HEX.
func ValidDigest(s string) bool { return digestPattern.MatchString(s) }

// Image is a manifest or a multi-platform index in the built-in registry.
type Image struct {
	Repository string `json:"repository"`
	// Manifest digest, as sha256:HEX.
	Digest string   `json:"digest"`
	Tags   []string `json:"tags,omitempty"`
	// Platforms, such as linux/amd64.
	Platforms []string `json:"platforms,omitempty"`
	// Compressed size of all layers. Images may share layers.
	SizeBytes int64 `json:"size_bytes"`
	// Revisions and builds that retain the image, such as "shop revision 4".
	UsedBy   []string  `json:"used_by,omitempty"`
	PushedAt time.Time `json:"pushed_at"`
}

// ListImages lists the images in the built-in registry, sorted by repository and
// then newest first.
var ListImages = Endpoint[ListImagesRequest, Page[Image]]{
	Method: http.MethodGet, Path: "/api/v1/images", Scope: ScopeRead, AllowAppLimitedTokens: true,
}

// ListImagesRequest holds the parameters of [ListImages].
type ListImagesRequest struct {
	PageRequest
	// Default: all repositories.
	Repository string `query:"repository" json:"-"`
}

// DeleteImage removes a tag, or all tags of a digest. Garbage collection deletes
// the content once no tag, revision or build needs it. The response has the tags
// that remain.
var DeleteImage = Endpoint[DeleteImageRequest, Image]{
	Method: http.MethodDelete, Path: "/api/v1/images", Scope: ScopeDeploy, AllowAppLimitedTokens: true,
	Errors: []Code{NotFound},
}

// DeleteImageRequest identifies the image to remove.
type DeleteImageRequest struct {
	WriteOptions
	// REPOSITORY[:TAG] or REPOSITORY@DIGEST, optionally after "beckon.internal/".
	Reference string `query:"reference" json:"-"`
}

// PruneImages runs garbage collection now. It also runs periodically. It fails
// with invalid_state while the fleet is paused after a server restore.
var PruneImages = Endpoint[PruneImagesRequest, PruneImagesResponse]{
	Method: http.MethodPost, Path: "/api/v1/images/prune", Scope: ScopeAdmin, Errors: []Code{InvalidState},
}

// PruneImagesRequest holds the parameters of [PruneImages].
type PruneImagesRequest struct {
	WriteOptions
	// Also delete unreferenced content that was pushed or used in the last 2 hours.
	// Pushes, builds and deploys that are in progress may then fail.
	All bool `json:"all,omitempty"`
}

// PruneImagesResponse describes what garbage collection deleted.
type PruneImagesResponse struct {
	Manifests  int   `json:"manifests"`
	Blobs      int   `json:"blobs"`
	FreedBytes int64 `json:"freed_bytes"`
	// Size of the unreferenced content that was retained because it is recent.
	RecentBytes int64 `json:"recent_bytes"`
}

// GetRegistry describes the built-in registry. Agents call it periodically to
// determine their [RegistryHealth]. It fails with unavailable if the server cannot
// read the registry's storage. See PROTOCOL.md, "Registry".
var GetRegistry = Endpoint[RegistryRequest, Registry]{Method: http.MethodGet, Path: "/agent/v1/registry"}

// RegistryRequest is empty. The node is identified by its credentials.
type RegistryRequest struct{}

// Registry describes the built-in registry to a node.
type Registry struct {
	// Host name that selects the registry in image references.
	Host string `json:"host"`
	// Size of every chunk of a blob upload but the last.
	ChunkBytes int64 `json:"chunk_bytes"`
}

// GetBlob returns a manifest, configuration or layer of an image that is assigned
// to the calling node. Other nodes get not_found. The ETag is `"sha256:<hex>"`.
// Agents must verify the content against the digest. See PROTOCOL.md, "Registry".
var GetBlob = RawEndpoint{
	Method: http.MethodGet, Path: "/agent/v1/registry/blobs/{digest}", ContentType: "application/octet-stream",
	Params: GetBlobRequest{}, Ranges: true, Errors: []Code{NotFound},
}

// GetBlobRequest identifies the content to download.
type GetBlobRequest struct {
	// Digest, as sha256:HEX.
	Digest string `path:"digest" json:"-"`
	// Single byte range, such as bytes=100-.
	Range string `header:"Range" json:"-"`
	// ETag of the partial download. On a mismatch, the whole blob is returned.
	IfRange string `header:"If-Range" json:"-"`
	// ETag of the cached copy. On a match, the response is 304.
	IfNoneMatch string `header:"If-None-Match" json:"-"`
}
