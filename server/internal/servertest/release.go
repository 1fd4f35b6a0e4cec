package servertest

import (
	"bytes"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/releasetest"
)

// AddRelease uploads a binary of the given version for each architecture, by default
// only amd64, and returns the release.
func (f *Fleet) AddRelease(t testing.TB, version string, archs ...string) (r api.AgentRelease) {
	t.Helper()
	if len(archs) == 0 {
		archs = []string{"amd64"}
	}
	for _, arch := range archs {
		body := bytes.NewReader(releasetest.Binary(version, arch))
		res, err := f.Releases.Add(t.Context(), body, api.AddAgentBinaryRequest{})
		if err != nil {
			t.Fatal(err)
		}
		r = res.Release
	}
	return r
}
