package registry

import (
	"slices"
	"strings"
	"testing"
)

// References from a manifest become file names and URL paths.
func FuzzParseManifest(f *testing.F) {
	f.Add([]byte(`{"config": {"digest": "` + digestOf(nil) + `"}, "layers": [{"digest": "../../identity"}]}`))
	f.Add([]byte(`{"manifests": [{"digest": "` + digestOf(nil) + `", "size": 2}]}`))
	f.Fuzz(func(t *testing.T, content []byte) {
		m, err := parseManifest(content)
		if err != nil {
			return
		}
		if m.MediaType == "" {
			t.Error("the manifest has no media type")
		}
		for _, d := range slices.Concat(m.blobs(), m.Manifests) {
			if strings.ContainsAny(string(d.Digest), "/.?") || d.Size < 0 {
				t.Errorf("accepted the reference %+v", d)
			}
		}
	})
}
