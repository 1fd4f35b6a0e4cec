package registry

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

// parseManifest must reject invalid digests, because digests are used as file names,
// and descriptors with URLs, because clients would fetch them outside the registry.
func FuzzParseManifest(f *testing.F) {
	descriptor := `{"size": 1, "digest": "sha256:` + strings.Repeat("0", 64) + `"}`
	f.Add([]byte(`{"schemaVersion": 2, "config": ` + descriptor + `, "layers": [` + descriptor + `]}`))
	f.Add([]byte(`{"schemaVersion": 2, "manifests": [` + descriptor + `]}`))
	f.Add([]byte(`{"schemaVersion": 2, "manifests": [{"digest": "sha256:../x", "urls": ["x"]}]}`))
	f.Fuzz(func(t *testing.T, content []byte) {
		m, err := parseManifest(content)
		if err != nil {
			return
		}
		for _, ref := range slices.Concat(m.children, m.blobs) {
			if !api.ValidDigest(ref.Digest.String()) || len(ref.URLs) > 0 {
				t.Errorf("parseManifest() accepted %+v", ref)
			}
		}
	})
}

func TestManifestCacheIsBounded(t *testing.T) {
	var cache manifestCache
	for i := range 100 {
		digest, m := strconv.Itoa(i), &manifest{Size: maxManifestBytes}
		cache.add(digest, m)
		if cache.get(digest) != m || len(cache.byDigest) > maxCacheBytes/maxManifestBytes {
			t.Fatalf("manifest %d: get() = %v with %d cached", i, cache.get(digest), len(cache.byDigest))
		}
	}
}
