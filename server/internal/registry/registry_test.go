package registry_test

import (
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/registry"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/remote"
)

func TestAppendUpload(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	ctx, digest := t.Context(), digestOf("0123456789")
	send := func(session string, offset int64, complete bool, chunk string) error {
		_, err := f.Restarted().Registry.AppendUpload(
			ctx, "shop.build", session, digest, offset, complete, strings.NewReader(chunk))
		return err
	}
	wantStatus := func(repo, session string, size int64, complete bool) {
		t.Helper()
		got, err := f.Registry.UploadStatus(ctx, repo, session, digest)
		if err != nil || got.SizeBytes != size || got.Complete != complete {
			t.Errorf("UploadStatus(%s, %s) = %+v, %v; want %d bytes, complete %t", repo, session, got, err, size, complete)
		}
	}
	f.check(send("a", 0, false, "01234"))
	wantStatus("shop.build", "a", 5, false)
	wantStatus("shop.build", "b", 0, false)
	servertest.WantCode(t, "repeated chunk", send("a", 0, false, "01234"), api.Conflict)
	servertest.WantCode(t, "large chunk", send("a", 5, false, strings.Repeat("x", registry.ChunkBytes+1)), api.TooLarge)
	servertest.WantCode(t, "wrong content", send("b", 0, true, "tampered"), api.Invalid)
	wantStatus("shop.build", "b", 0, false)

	f.check(send("a", 5, false, "56789"))
	f.check(send("a", 10, true, ""))
	f.check(send("a", 10, true, "")) // a retry, as after a lost response
	wantStatus("shop.build", "b", 10, true)
	wantStatus("blog.build", "c", 0, false)
	_, err := f.Registry.UploadStatus(ctx, "shop.build", "a", "sha256:..")
	servertest.WantCode(t, "invalid digest", err, api.Invalid)
}

func TestPutIndex(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	amd := f.storeUntagged("shop.build", newImage("amd64", "a"))
	arm := f.storeUntagged("shop.build", newImage("arm64", "b"))
	index := must(f.Registry.PutIndex(t.Context(), "shop.build", []string{amd.Digest, arm.Digest}))
	again := must(f.Registry.PutIndex(t.Context(), "shop.build", []string{arm.Digest, amd.Digest}))
	if again.Digest != index.Digest {
		t.Error("the index depends on the order of its manifests")
	}
	image, err := remote.Image(f.ref("shop.build@"+index.Digest), f.auth(),
		remote.WithPlatform(v1.Platform{OS: "linux", Architecture: "arm64"}))
	if err != nil || manifestDigest(image) != arm.Digest {
		t.Errorf("pulling linux/arm64 = %v, %v; want %s", image, err, arm.Digest)
	}
	_, err = f.Registry.PutIndex(t.Context(), "blog.build", []string{amd.Digest})
	servertest.WantCode(t, "manifest of another repository", err, api.NotFound)
}

// assignments maps node IDs to their images.
type assignments map[string][]string

func (a assignments) NodeImages(_ *store.Tx, nodeID string) ([]string, error) { return a[nodeID], nil }

func TestNodeReadsOnlyItsImages(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	image, other := newImage("amd64", "layer"), newImage("amd64", "secret")
	index := newIndex(image)
	f.push("shop:1", index)
	f.push("payroll:1", other)
	lost := api.InternalImage("shop.build", digestOf("lost"))
	s := registry.New(registry.Config{
		Store: f.Store, Storage: f.Config.RegistryStorage, Clock: f.Clock.Now, Log: f.Config.Log,
		Consumers: []registry.Consumer{assignments{"a": {
			api.InternalImage("shop", manifestDigest(index)), lost,
			api.InternalImage("shop", manifestDigest(other)), "beckon.internal/payroll:1",
			"payroll@" + manifestDigest(other),
		}}},
	})
	for _, digest := range []string{
		manifestDigest(index), manifestDigest(image), must(image.ConfigName()).String(), digestOf("layer"),
	} {
		content, size, err := s.OpenForNode(t.Context(), "a", digest)
		f.check(err)
		if got := must(io.ReadAll(content)); digestOf(string(got)) != digest || int64(len(got)) != size {
			t.Errorf("OpenForNode(%s) = %q, size %d", digest, got, size)
		}
		f.check(content.Close())
		_, _, err = s.OpenForNode(t.Context(), "b", digest)
		servertest.WantCode(t, "another node", err, api.NotFound)
	}
	for _, digest := range []string{manifestDigest(other), digestOf("secret")} {
		_, _, err := s.OpenForNode(t.Context(), "a", digest)
		servertest.WantCode(t, "another image", err, api.NotFound)
	}
	_, _, err := s.OpenForNode(t.Context(), "a", digestOf("lost"))
	if !errors.Is(err, api.NotFound) || !strings.Contains(err.Error(), "deploy the app again") {
		t.Errorf("OpenForNode(missing image) = %v, want not_found with a remedy", err)
	}
}

func TestDescribeChecksStorage(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	if got, err := f.Registry.Describe(t.Context(), api.RegistryRequest{}); err != nil || got.Host != api.RegistryHost {
		t.Errorf("Describe() of an unused registry = %+v, %v", got, err)
	}
	f.check(os.Symlink(filepath.Join(t.TempDir(), "unmounted"), f.Config.RegistryStorage.String()))
	_, err := f.Registry.Describe(t.Context(), api.RegistryRequest{})
	servertest.WantCode(t, "broken link", err, api.Unavailable)
}

func TestListAndDelete(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	old, index := newImage("amd64", "old"), newIndex(newImage("amd64", "a"), newImage("arm64", "b"))
	f.push("shop:1", old)
	pushedAt := f.Clock.Now()
	f.Clock.Advance(time.Minute)
	f.push("shop:2", index)
	f.push("shop:latest", index)
	f.push("blog:1", old)
	f.wantImage("shop:1", true) // must not change PushedAt
	for _, label := range []string{"shop revision 10", "shop revision 9", "payroll revision 1"} {
		f.retain(strings.Fields(label)[0], label, api.InternalImage("shop", manifestDigest(old)))
	}

	var got []string
	for req := (api.ListImagesRequest{PageRequest: api.PageRequest{Limit: 1}}); ; {
		page := must(f.Registry.List(servertest.Admin(t), req))
		got = append(got, page.Items[0].Repository+":"+strings.Join(page.Items[0].Tags, ","))
		if req.After = page.Next; page.Next == "" {
			break
		}
	}
	if want := []string{"blog:1", "shop:2,latest", "shop:1"}; !slices.Equal(got, want) {
		t.Errorf("List() = %v, want %v", got, want)
	}
	page := must(f.Registry.List(servertest.Operator(t, api.ScopeRead, "shop"), api.ListImagesRequest{}))
	want := api.Image{
		Repository: "shop", Digest: manifestDigest(old), Tags: []string{"1"}, Platforms: []string{"linux/amd64"},
		SizeBytes: must(old.Size()) + int64(len(must(old.RawConfigFile()))+len("old")),
		UsedBy:    []string{"another app", "shop revision 9", "shop revision 10"}, PushedAt: pushedAt,
	}
	if len(page.Items) != 2 || string(must(json.Marshal(page.Items[1]))) != string(must(json.Marshal(want))) {
		t.Errorf("List() for shop = %+v, want two images, ending with %+v", page.Items, want)
	}

	if got := f.remove("beckon.internal/shop").Tags; !slices.Equal(got, []string{"2"}) {
		t.Errorf("remaining tags = %v, want [2]", got)
	}
	f.remove("shop@" + manifestDigest(index))
	for reference, code := range map[string]api.Code{
		"shop:2": api.NotFound, "shop@" + manifestDigest(index): api.NotFound, "Shop": api.Invalid, "": api.Invalid,
	} {
		_, err := f.Registry.Delete(servertest.Admin(t), api.DeleteImageRequest{Reference: reference})
		servertest.WantCode(t, "delete "+reference, err, code)
	}
}
