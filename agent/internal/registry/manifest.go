package registry

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// maxManifestBytes is the limit that the OCI distribution specification recommends.
const maxManifestBytes = 4 << 20

// A manifest is an image manifest or an index, in the Docker or OCI format.
type manifest struct {
	MediaType string               `json:"mediaType"`
	Config    *ocispec.Descriptor  `json:"config"` // nil in an index
	Layers    []ocispec.Descriptor `json:"layers"`
	Manifests []ocispec.Descriptor `json:"manifests"`

	content []byte
	digest  string
}

func digestOf(content []byte) string { return fmt.Sprintf("sha256:%x", sha256.Sum256(content)) }

// parseManifest decodes content and checks that all of its references are SHA-256
// digests, which are safe in paths.
func parseManifest(content []byte) (*manifest, error) {
	m := &manifest{content: content, digest: digestOf(content)}
	if err := json.Unmarshal(content, m); err != nil {
		return nil, fmt.Errorf("invalid manifest %s: %w", m.digest, err)
	}
	// The media type is optional in the OCI format.
	switch {
	case m.Config != nil:
		m.MediaType = cmp.Or(m.MediaType, ocispec.MediaTypeImageManifest)
	case len(m.Manifests) > 0:
		m.MediaType = cmp.Or(m.MediaType, ocispec.MediaTypeImageIndex)
	default:
		return nil, fmt.Errorf("manifest %s describes neither an image nor an index", m.digest)
	}
	for _, d := range slices.Concat(m.blobs(), m.Manifests) {
		if !api.ValidDigest(string(d.Digest)) || d.Size < 0 {
			return nil, fmt.Errorf("manifest %s has an invalid reference to %.80q", m.digest, d.Digest)
		}
	}
	return m, nil
}

// blobs returns the layers and configuration of an image manifest.
func (m *manifest) blobs() []ocispec.Descriptor {
	if m.Config == nil {
		return nil
	}
	return append(slices.Clone(m.Layers), *m.Config)
}
