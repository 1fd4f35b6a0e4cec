package registry_test

import (
	"fmt"
	"io"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/server/internal/registry"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/google/go-containerregistry/pkg/v1/remote"
)

func TestPushAndPull(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	index := newIndex(newImage("amd64", "base", "amd"), newImage("arm64", "base", "arm"))
	f.push("shop/web:1", index)
	f.push("shop/web:2", index)

	pulled, err := remote.Index(f.ref("shop/web:1"), f.auth())
	f.check(err)
	for _, child := range must(pulled.IndexManifest()).Manifests {
		must(must(pulled.Image(child.Digest)).ConfigFile()) // the client verifies the digests
	}
	f.wantResponse(200, "arm", "GET", "/v2/shop/web/blobs/"+digestOf("arm"), "")
	f.wantResponse(206, "se", "GET", "/v2/shop/web/blobs/"+digestOf("base"), "", "Range", "bytes=2-")
	tags, err := remote.List(f.ref("shop/web").Context(), f.auth(), remote.WithPageSize(1))
	if err != nil || !slices.Equal(tags, []string{"1", "2"}) {
		t.Errorf("List() = %v, %v; want [1 2]", tags, err)
	}
	m, err := f.Registry.Resolve(t.Context(), "beckon.internal/shop/web:1", registry.Access{Apps: []string{"shop"}})
	if err != nil || m.Digest != manifestDigest(index) ||
		!slices.Equal(m.Platforms, []string{"linux/amd64", "linux/arm64"}) {
		t.Errorf("Resolve() = %+v, %v; want the index with both platforms", m, err)
	}
	f.check(remote.Delete(f.ref("shop/web:1"), f.auth()))
	f.wantResponse(404, "MANIFEST_UNKNOWN", "GET", "/v2/shop/web/manifests/1", "")
	f.wantImage("shop/web:2", true)
	for kind, want := range map[string]int{"image_pushed": 4, "image_removed": 1} { // two pushes are by digest
		if got := f.Count(t, "FROM events WHERE kind = $1 AND app = 'shop'", kind); got != want {
			t.Errorf("got %d %s events, want %d", got, kind, want)
		}
	}
	if got := f.Count(t, "FROM audit WHERE operation LIKE '%/v2/%'"); got != 5 {
		t.Errorf("got %d audit entries, want one per event", got)
	}
}

func TestAuthorization(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	secret := newImage("amd64", "secret")
	f.push("payroll:1", secret)
	f.push("shop:1", newImage("amd64", "public"))
	built := f.storeUntagged("shop.build", newImage("amd64", "source"))

	if got := f.withToken("").wantResponse(401, "UNAUTHORIZED", "GET", "/v2/", "").Get("WWW-Authenticate"); got == "" {
		t.Error("a 401 response has no challenge")
	}
	f.withToken("bkn_op_wrong").wantResponse(401, "revoked", "GET", "/v2/", "")
	f.as(api.ScopeOperate).wantResponse(403, "scope deploy", "GET", "/v2/shop.build/blobs/"+digestOf("source"), "")

	shop := f.as(api.ScopeDeploy, "shop")
	shop.wantResponse(200, "source", "GET", "/v2/shop.build/blobs/"+digestOf("source"), "")
	shop.wantResponse(200, `["shop","shop.build"]`, "GET", "/v2/_catalog", "")
	for _, request := range []string{
		"GET payroll/manifests/1", "GET payroll/tags/list", "GET payroll/blobs/" + digestOf("secret"),
		"POST payroll/blobs/uploads/", "DELETE payroll/manifests/1", "POST shopping/blobs/uploads/",
		"POST shop.build/blobs/uploads/", "PUT shop.mirror/manifests/1", "DELETE shop.build/manifests/" + built.Digest,
	} {
		method, path, _ := strings.Cut(request, " ")
		shop.wantResponse(403, "DENIED", method, "/v2/"+path, "")
	}
	shop.wantResponse(400, "NAME_INVALID", "GET", "/v2/shop/../payroll/manifests/1", "")
	shop.wantResponse(400, "MANIFEST_INVALID", "GET", "/v2/shop/manifests/..", "")
	shop.wantResponse(404, "BLOB_UPLOAD_UNKNOWN", "DELETE", "/v2/shop/blobs/uploads/..", "")

	// Knowing a digest gives no access to the content.
	const mount = "/v2/shop/web/blobs/uploads/?from=%s&mount=%s"
	shop.wantResponse(202, "", "POST", fmt.Sprintf(mount, "payroll", digestOf("secret")), "")
	shop.wantResponse(202, "", "POST", fmt.Sprintf(mount, "shop", digestOf("secret")), "")
	shop.wantResponse(404, "BLOB_UNKNOWN", "GET", "/v2/shop/web/blobs/"+digestOf("secret"), "")
	shop.wantResponse(404, "", "GET", "/v2/shop/manifests/"+manifestDigest(secret), "")
	shop.wantResponse(400, "MANIFEST_BLOB_UNKNOWN", "PUT", "/v2/shop/manifests/2", string(must(secret.RawManifest())))
	shop.wantResponse(400, "MANIFEST_BLOB_UNKNOWN", "PUT", "/v2/shop/manifests/2",
		string(must(newIndex(secret).RawManifest())))
	_, err := f.Registry.Resolve(t.Context(), "payroll:1", registry.Access{Apps: []string{"shop"}})
	servertest.WantCode(t, "another app's image", err, api.InsufficientScope)

	shop.wantResponse(201, "", "POST", fmt.Sprintf(mount, "shop", digestOf("public")), "")
	shop.wantResponse(200, "public", "GET", "/v2/shop/web/blobs/"+digestOf("public"), "")
}

func TestInterruptedUploadResumes(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	location := f.startUpload("shop")
	if !strings.HasPrefix(location, "/v2/shop/blobs/uploads/") {
		t.Fatalf("Location = %q, want a relative URL", location)
	}
	f.wantResponse(202, "", "PATCH", location, "0123", "Content-Range", "0-3")
	f.wantResponse(416, "byte 4", "PATCH", location, "0123", "Content-Range", "0-3")

	body := io.MultiReader(strings.NewReader("45"), iotest.ErrReader(io.ErrUnexpectedEOF))
	interrupted := httptest.NewRequest("PATCH", location, body)
	interrupted.SetBasicAuth("", f.token)
	registry.NewHandler(f.Registry, f.Operators, f.Audit).ServeHTTP(httptest.NewRecorder(), interrupted)

	f = serveRegistry(t, f.Restarted())
	if got := f.wantResponse(204, "", "GET", location, "").Get("Range"); got != "0-5" {
		t.Errorf("Range = %q, want 0-5", got)
	}
	f.wantResponse(202, "", "PATCH", location, "67", "Content-Range", "6-7")
	blob := f.wantResponse(201, "", "PUT", location+"?digest="+digestOf("0123456789"), "89").Get("Location")
	f.wantResponse(200, "0123456789", "GET", blob, "")
	f.wantResponse(404, "BLOB_UPLOAD_UNKNOWN", "GET", location, "")

	f.wantResponse(201, "", "POST", "/v2/shop/blobs/uploads/?digest="+digestOf(""), "")
	location = f.startUpload("shop")
	f.wantResponse(204, "", "DELETE", location, "")
	f.wantResponse(404, "", "PATCH", location, "x")
}

func TestWrongDigestIsRejected(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	location := f.startUpload("shop")
	f.wantResponse(400, "DIGEST_INVALID", "PUT", location+"?digest="+digestOf("good"), "evil")
	f.wantResponse(404, "", "GET", location, "")
	f.wantResponse(404, "", "GET", "/v2/shop/blobs/"+digestOf("good"), "")
}

func TestInvalidManifestsAreRejected(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	image := newImage("amd64", "layer")
	f.storeUntagged("shop", image)
	valid := string(must(image.RawManifest()))
	for want, manifest := range map[string]string{
		"schemaVersion 2":    `{"schemaVersion": 1}`,
		"unsupported":        `{"schemaVersion": 2, "mediaType": "text/html"}`,
		"lists no manifests": `{"schemaVersion": 2, "manifests": []}`,
		"invalid digest":     strings.Replace(valid, digestOf("layer"), "sha256:../../x", 1),
		"foreign layer":      strings.Replace(valid, `"size":5,`, `"size":5,"urls":["https://example.com/x"],`, 1),
		"declares 6 bytes":   strings.Replace(valid, `"size":5,`, `"size":6,`, 1),
	} {
		f.wantResponse(400, want, "PUT", "/v2/shop/manifests/1", manifest)
	}
	f.wantResponse(400, "was sent as", "PUT", "/v2/shop/manifests/1", valid, "Content-Type", "text/html")
	f.wantResponse(400, "does not match", "PUT", "/v2/shop/manifests/"+digestOf("other"), valid)
	f.wantResponse(413, "exceeds", "PUT", "/v2/shop/manifests/1", valid+strings.Repeat(" ", 4<<20))
	f.wantImage("shop:1", false)
	f.wantResponse(201, "", "PUT", "/v2/shop/manifests/1", valid)
}

func TestTagIsRestoredIfTheAuditEntryFails(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	old, next := newImage("amd64", "old"), newImage("amd64", "next")
	f.push("shop:1", old)
	f.storeUntagged("shop", next)
	f.Exec(t, "DROP TABLE audit")
	f.wantResponse(500, "", "PUT", "/v2/shop/manifests/1", string(must(next.RawManifest())))
	f.wantResponse(500, "", "PUT", "/v2/shop/manifests/2", string(must(next.RawManifest())))
	f.wantResponse(500, "", "DELETE", "/v2/shop/manifests/1", "")
	f.wantResponse(200, digestOf("old"), "GET", "/v2/shop/manifests/1", "")
	f.wantImage("shop:2", false)
}

func TestPushRepairsDamage(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	f := newFixture(t)
	image := newImage("amd64", "layer")
	f.push("shop:1", image)
	tag := f.Config.RegistryStorage.String() + "/docker/registry/v2/repositories/shop/_manifests/tags/1/current/link"
	for what, damage := range map[string]func() error{
		"missing layer":    func() error { return os.Remove(f.blobPath(digestOf("layer"))) },
		"truncated layer":  func() error { return os.Truncate(f.blobPath(digestOf("layer")), 1) },
		"corrupt manifest": func() error { return os.WriteFile(f.blobPath(manifestDigest(image)), []byte("x"), 0o600) },
		"corrupt tag":      func() error { return os.Truncate(tag, 9) },
	} {
		t.Log(what)
		f.check(damage())
		f.prune()
		f.wantImage("shop:1", false)
		f.push("shop:1", image)
		f.wantImage("shop:1", true)
	}
}
