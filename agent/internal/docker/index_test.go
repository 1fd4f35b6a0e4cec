package docker

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

// Docker's containerd image store has the multi-platform index of an image, but only
// its s390x variant. The image must count as cached only when s390x is requested.
func TestIndexWithoutNativePlatform(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Api-Version", apiInspectPlatform)
		if strings.Contains(r.FormValue("platform"), "s390x") {
			fmt.Fprint(w, `{"Id":"variant","Architecture":"s390x","Config":{"Volumes":{"/data":{}}}}`)
			return
		}
		fmt.Fprintf(w, `{"Id":"index","RepoDigests":["db@sha256:%064d"],"Config":{},
			"Descriptor":{"mediaType":"application/vnd.oci.image.index.v1+json"}}`, 0)
	}))
	defer server.Close()
	d, err := New(Config{Host: "tcp://" + server.Listener.Addr().String()})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	f, req := features{apiVersion: apiInspectPlatform}, ImageRequest{Reference: "db", Policy: api.PullMissing}
	_, source, _ := req.references()
	if img, err := d.cachedImage(t.Context(), f, req, source); img != nil || err != nil {
		t.Errorf("cachedImage(native) = %+v, %v, want no image", img, err)
	}

	req.Platform = "linux/s390x"
	img, err := d.cachedImage(t.Context(), f, req, source)
	if img == nil {
		t.Fatalf("cachedImage(s390x) = nil, %v, want the index", err)
	}
	got, err := d.imageVolumes(t.Context(), f, img, parsePlatform(req.Platform))
	if !slices.Equal(got, []string{"/data"}) {
		t.Errorf("imageVolumes() = %q, %v, want /data", got, err)
	}
}
