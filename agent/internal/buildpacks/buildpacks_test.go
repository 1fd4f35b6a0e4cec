package buildpacks

import (
	"archive/tar"
	"bytes"
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/random"
)

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("error = %v, want one that contains %q", err, want)
	}
}

func TestParseBuilder(t *testing.T) {
	const (
		apis     = `{"platform": {"supported": ["0.7", "0.12", "0.13", "0.99"]}}`
		runImage = `{"images": [{"image": "heroku/heroku:24"}], "stack": {"runImage": {"image": "old"}}}`
	)
	digest := strings.Repeat("a", 64)
	user := []string{"CNB_USER_ID=1001", "CNB_GROUP_ID=1000"}
	for _, test := range []struct {
		name, metadata, apis string
		env                  []string
		want, wantErr        string
	}{
		{"newest common API", runImage, apis, user, "0.13 /layout/index.docker.io/heroku/heroku/24", ""},
		{
			"stack and APIs in metadata",
			`{"stack": {"runImage": {"image": "r.test:5000/run@sha256:` + digest + `"}},
			  "lifecycle": {"apis": {"platform": {"supported": ["0.12"]}}}}`,
			"", user, "0.12 /layout/r.test:5000/run/sha256/" + digest, "",
		},
		{"not a builder", "", "", user, "", metadataLabel},
		{"old lifecycle", runImage, `{"platform": {"supported": ["0.11"]}}`, user, "", "Platform API [0.11]"},
		{"no run image", "{}", apis, user, "", "no valid run image"},
		{"no user", runImage, apis, user[1:], "", "CNB_USER_ID"},
	} {
		t.Run(test.name, func(t *testing.T) {
			b, err := parseBuilder(map[string]string{metadataLabel: test.metadata, apisLabel: test.apis}, test.env)
			if test.wantErr != "" {
				wantError(t, err, test.wantErr)
				return
			}
			check(t, err)
			if got := b.platformAPI + " " + layoutPath(b.runImage); got != test.want || b.uid != 1001 || b.gid != 1000 {
				t.Errorf("parseBuilder() = %s as %d:%d, want %s as 1001:1000", got, b.uid, b.gid, test.want)
			}
		})
	}
}

func TestVariableNamesCannotBePaths(t *testing.T) {
	in := api.BuildInput{Settings: api.BuildSettings{Args: map[string]string{"../../cnb/order.toml": ""}}}
	wantError(t, checkInput(in), "cannot be the name of a variable")
}

func TestVerifyLayersStopsWhenTheBuildIsCanceled(t *testing.T) {
	image, err := random.Image(100, 1)
	check(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	wantError(t, verifyLayers(ctx, image), "context canceled")
}

func TestOpenImageRejectsForgedLayerIDs(t *testing.T) {
	open := func(image v1.Image) error {
		path, err := layout.Write(t.TempDir(), empty.Index)
		check(t, err)
		check(t, path.AppendImage(image))
		_, err = openImage(t.Context(), string(path))
		return err
	}
	image, err := random.Image(100, 1)
	check(t, err)
	check(t, open(image))

	file, err := image.ConfigFile()
	check(t, err)
	file = file.DeepCopy()
	file.RootFS.DiffIDs = []v1.Hash{{Algorithm: "sha256", Hex: strings.Repeat("a", 64)}}
	forged, err := mutate.ConfigFile(image, file)
	check(t, err)
	wantError(t, open(withLayersOf{forged, image}), "do not match")
}

// withLayersOf is an image that returns the layers of another image.
type withLayersOf struct {
	v1.Image
	other v1.Image
}

func (w withLayersOf) Layers() ([]v1.Layer, error) { return w.other.Layers() }

func FuzzExtractLayout(f *testing.F) {
	f.Add("latest/index.json", byte(tar.TypeSymlink))
	f.Add("latest/index.json", byte(tar.TypeLink))
	f.Add("latest/../../index.json", byte(tar.TypeReg))
	f.Add("../index.json", byte(tar.TypeReg))
	f.Fuzz(func(t *testing.T, name string, kind byte) {
		var archive bytes.Buffer
		w := tar.NewWriter(&archive)
		if w.WriteHeader(&tar.Header{Name: name, Typeflag: kind, Linkname: "/etc/passwd"}) != nil || w.Close() != nil {
			return
		}
		parent := t.TempDir()
		dir := filepath.Join(parent, "a", "layout")
		_ = extractLayout(&archive, dir)
		check(t, filepath.WalkDir(parent, func(path string, entry os.DirEntry, err error) error {
			if err == nil && !entry.IsDir() && (!entry.Type().IsRegular() || !strings.HasPrefix(path, dir)) {
				t.Errorf("extractLayout() created %s with mode %v", path, entry.Type())
			}
			return err
		}))
	})
}
