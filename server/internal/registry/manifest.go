package registry

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/blob"
	"github.com/distribution/distribution/v3"
	"github.com/distribution/distribution/v3/manifest/manifestlist"
	_ "github.com/distribution/distribution/v3/manifest/ocischema" // registers the OCI formats
	"github.com/distribution/distribution/v3/manifest/schema2"
	"github.com/distribution/distribution/v3/registry/api/errcode"
	godigest "github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/specs-go"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"
)

// maxManifestBytes is the size that the OCI distribution specification
// recommends supporting. It also limits the size of image configurations.
const maxManifestBytes = 4 << 20

// Manifest describes a stored image manifest or index.
type Manifest struct {
	Repository string
	Digest     string
	MediaType  string
	Size       int64    // of the manifest itself, in bytes
	Platforms  []string // sorted, such as linux/amd64 or linux/arm/v7; empty if unknown
}

// Image returns the reference beckon.internal/REPOSITORY@DIGEST.
func (m Manifest) Image() string { return api.InternalImage(m.Repository, m.Digest) }

// manifest is a parsed image manifest or index. It is immutable.
type manifest struct {
	v1.Descriptor
	children []v1.Descriptor // manifests of an index
	blobs    []v1.Descriptor // configuration of an image, followed by its layers
}

// parseManifest parses and validates a Docker or OCI manifest or index. It
// infers the media type from the content, as nodes do.
func parseManifest(content []byte) (*manifest, error) {
	var header struct {
		specs.Versioned
		MediaType string            `json:"mediaType"`
		Manifests []json.RawMessage `json:"manifests"`
	}
	if err := json.Unmarshal(content, &header); err != nil || header.SchemaVersion != 2 {
		return nil, api.Errorf(api.Invalid, "invalid manifest: must be JSON with schemaVersion 2")
	}
	if header.MediaType == "" { // optional in OCI
		if header.MediaType = v1.MediaTypeImageManifest; header.Manifests != nil {
			header.MediaType = v1.MediaTypeImageIndex
		}
	}
	parsed, descriptor, err := distribution.UnmarshalManifest(header.MediaType, content)
	if err != nil {
		return nil, api.Errorf(api.Invalid, "invalid manifest: %s", api.Truncate(err.Error(), 200))
	}
	references := parsed.References()
	if len(references) == 0 {
		return nil, api.Errorf(api.Invalid, "invalid index: it lists no manifests")
	}
	for _, ref := range references {
		if err := validateDigest(ref.Digest.String()); err != nil {
			return nil, err
		}
		// A container engine would download a foreign layer from an arbitrary URL.
		if len(ref.URLs) > 0 || ref.MediaType == schema2.MediaTypeForeignLayer {
			return nil, api.Errorf(api.Invalid,
				"%s is a foreign layer; the registry accepts only images that contain all of their layers", ref.Digest)
		}
	}
	m := &manifest{Descriptor: descriptor, blobs: references}
	if m.MediaType == v1.MediaTypeImageIndex || m.MediaType == manifestlist.MediaTypeManifestList {
		m.children, m.blobs = references, nil
	}
	return m, nil
}

// readManifest returns the bytes of a manifest. The error is [errMissing] if
// the manifest is missing or corrupt.
func (s *Service) readManifest(ctx context.Context, digest string) ([]byte, error) {
	content, err := s.readSmallBlob(ctx, digest)
	if err == nil && godigest.FromBytes(content).String() != digest {
		return nil, fmt.Errorf("manifest %s is corrupt: %w", digest, errMissing)
	}
	return content, err
}

func (s *Service) readSmallBlob(ctx context.Context, digest string) ([]byte, error) {
	return blob.ReadObject(ctx, s.cfg.Storage, blobData(digest), maxManifestBytes)
}

// loadManifest returns a manifest of a repository. The error is
// [errMissing] if the repository does not contain it.
func (s *Service) loadManifest(ctx context.Context, repo, digest string) (*manifest, error) {
	if _, err := s.cfg.Storage.Stat(ctx, manifestLinks(repo).link(digest)); err != nil {
		return nil, err
	}
	if m := s.manifests.get(digest); m != nil {
		return m, nil
	}
	content, err := s.readManifest(ctx, digest)
	if err != nil {
		return nil, err
	}
	m, err := parseManifest(content)
	if err != nil {
		// Pushes are validated, so another tool must have written this manifest.
		// Treat it as missing.
		return nil, fmt.Errorf("%w: %s: %v", errMissing, digest, err)
	}
	s.manifests.add(digest, m)
	return m, nil
}

// contents is a set of manifests and blobs. It maps digests to the sizes, in
// bytes, that the manifests declare.
type contents map[string]int64

// reachable returns the manifests with the digests in roots, and every manifest and
// blob that they refer to, directly or indirectly. A manifest that is missing from
// the repository is included with [missingSize].
func (s *Service) reachable(ctx context.Context, repo string, roots ...string) (contents, error) {
	found, visited := contents{}, map[string]bool{}
	for queue := slices.Clone(roots); len(queue) > 0; queue = queue[1:] {
		digest := queue[0]
		if visited[digest] {
			continue
		}
		visited[digest] = true
		m, err := s.loadManifest(ctx, repo, digest)
		if errors.Is(err, errMissing) {
			found[digest] = missingSize
			continue
		}
		if err != nil {
			return nil, storageError(err)
		}
		found[digest] = m.Size
		for _, ref := range m.blobs {
			found[ref.Digest.String()] = ref.Size
		}
		for _, child := range m.children {
			queue = append(queue, child.Digest.String())
		}
	}
	return found, nil
}

// missingSize is the size of a missing manifest in [contents].
const missingSize = -1

// describe returns the public description of a manifest.
func (s *Service) describe(ctx context.Context, repo string, m *manifest) (Manifest, error) {
	platforms, err := s.platforms(ctx, repo, m)
	return Manifest{
		Repository: repo, Digest: m.Digest.String(), MediaType: m.MediaType, Size: m.Size, Platforms: platforms,
	}, storageError(err)
}

var platformPattern = regexp.MustCompile(`^[a-z0-9]{1,20}(/[a-z0-9_.]{1,20}){1,2}$`)

// platforms returns the platforms that a manifest supports. It skips
// attestations, whose platform is unknown/unknown.
func (s *Service) platforms(ctx context.Context, repo string, m *manifest) (names []string, err error) {
	images := m.children
	if images == nil {
		images = []v1.Descriptor{m.Descriptor}
	}
	for _, image := range images {
		p := image.Platform
		if p == nil {
			if p, err = s.configPlatform(ctx, repo, image.Digest.String()); err != nil {
				return nil, err
			}
		}
		name := p.OS + "/" + p.Architecture
		if p.Variant != "" && (p.Architecture != "arm64" || p.Variant != "v8") { // v8 is the default
			name += "/" + p.Variant
		}
		if platformPattern.MatchString(name) && !strings.HasPrefix(name, "unknown/") {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

// configPlatform returns the platform in an image's configuration. The platform
// is empty if the manifest is missing or does not describe a container image.
func (s *Service) configPlatform(ctx context.Context, repo, digest string) (*v1.Platform, error) {
	var p v1.Platform
	m, err := s.loadManifest(ctx, repo, digest)
	if err != nil || m.blobs == nil {
		return &p, ignoreMissing(err)
	}
	config, err := s.readSmallBlob(ctx, m.blobs[0].Digest.String())
	if err != nil || json.Unmarshal(config, &p) != nil {
		return &v1.Platform{}, ignoreMissing(err)
	}
	return &p, nil
}

// PutManifest stores an image manifest or index without a tag. An empty
// mediaType is inferred. It returns [api.Invalid] if the content is malformed,
// has foreign layers, or refers to anything that is not in the repository.
func (s *Service) PutManifest(ctx context.Context, repo, mediaType string, content []byte) (m Manifest, err error) {
	if err := validateRepository(repo); err != nil {
		return Manifest{}, err
	}
	err = s.withoutGC(ctx, func(ctx context.Context) error {
		m, err = s.putManifest(ctx, repo, mediaType, content)
		return err
	})
	return m, err
}

// putManifest implements [Service.PutManifest]. The caller must hold [gcLock].
func (s *Service) putManifest(ctx context.Context, repo, mediaType string, content []byte) (Manifest, error) {
	if len(content) > maxManifestBytes {
		return Manifest{}, api.Errorf(api.TooLarge, "the manifest exceeds %d bytes", maxManifestBytes)
	}
	m, err := parseManifest(content)
	if err != nil {
		return Manifest{}, err
	}
	if mediaType != "" && mediaType != m.MediaType {
		return Manifest{}, api.Errorf(api.Invalid, "the manifest has media type %s, but was sent as %q",
			m.MediaType, api.Truncate(mediaType, 100))
	}
	digest, links := m.Digest.String(), manifestLinks(repo)
	err = errors.Join(s.checkLinked(ctx, blobLinks(repo), m.blobs), s.checkLinked(ctx, links, m.children))
	if err != nil {
		return Manifest{}, err
	}
	defer s.changes.Add(1)
	if err = s.write(ctx, blobData(digest), content); err == nil {
		err = s.link(ctx, links, digest)
	}
	if err == nil {
		err = s.write(ctx, links.pushedAt(digest), s.cfg.Clock().UTC().AppendFormat(nil, time.RFC3339Nano))
	}
	if err != nil {
		return Manifest{}, fmt.Errorf("store manifest: %w", err)
	}
	return s.describe(ctx, repo, m)
}

// checkLinked returns [api.Invalid] unless every referenced blob or manifest has a
// link in the directory links and has the size that its descriptor declares.
func (s *Service) checkLinked(ctx context.Context, links linkDir, references []v1.Descriptor) error {
	for _, ref := range references {
		digest := ref.Digest.String()
		size, err := s.linkedSize(ctx, links, digest)
		if errors.Is(err, errMissing) {
			return api.Errorf(api.Invalid, "the manifest refers to %s, which is not in the repository; "+
				"push the image again", digest).WithCause(errcode.ErrorCodeManifestBlobUnknown)
		}
		if err != nil {
			return storageError(err)
		}
		if size != ref.Size {
			// Delete the stored blob if it is corrupt, so that the next push replaces it.
			return errors.Join(s.removeIfCorrupt(ctx, digest), api.Errorf(api.Invalid,
				"the manifest declares %d bytes for %s, but the registry has %d; push the image again",
				ref.Size, digest, size))
		}
	}
	return nil
}

// PutIndex stores an index of image manifests that are in the repository. The
// result depends only on the set of digests. It returns [api.NotFound] if a
// manifest is missing, and [api.Invalid] if it has no platform.
func (s *Service) PutIndex(ctx context.Context, repo string, digests []string) (Manifest, error) {
	// Podman and older Docker engines expect an index to have the same format
	// (Docker or OCI) as its manifests.
	index := v1.Index{Versioned: specs.Versioned{SchemaVersion: 2}, MediaType: manifestlist.MediaTypeManifestList}
	for _, digest := range slices.Compact(slices.Sorted(slices.Values(digests))) {
		m, err := s.Resolve(ctx, api.InternalImage(repo, digest), Access{})
		if err != nil {
			return Manifest{}, err
		}
		platform, err := s.configPlatform(ctx, repo, digest)
		if err != nil {
			return Manifest{}, storageError(err)
		}
		if platform.OS == "" || platform.Architecture == "" {
			return Manifest{}, api.Errorf(api.Invalid, "%s is not an image for one platform", m.Image())
		}
		if m.MediaType != schema2.MediaTypeManifest {
			index.MediaType = v1.MediaTypeImageIndex
		}
		index.Manifests = append(index.Manifests, v1.Descriptor{
			MediaType: m.MediaType, Digest: godigest.Digest(digest), Size: m.Size, Platform: platform,
		})
	}
	content, err := json.Marshal(index)
	if err != nil {
		return Manifest{}, fmt.Errorf("encode index: %w", err)
	}
	return s.PutManifest(ctx, repo, index.MediaType, content)
}
