package registry_test

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/s3server"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
	"github.com/beckon-fleet/beckon/server/internal/blob"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
	"github.com/beckon-fleet/beckon/server/internal/wiring"
)

// testSharedStorage alternates between two servers that have the same storage.
func testSharedStorage(t *testing.T, a, b *fixture) {
	location := a.startUpload("shop")
	b.wantResponse(202, "", "PATCH", location, "0123")
	a.wantResponse(416, "byte 4", "PATCH", location, "0123", "Content-Range", "0-3")
	a.wantResponse(202, "", "PATCH", location, "45")
	b.prune()
	stored := b.wantResponse(201, "", "PUT", location+"?digest="+digestOf("0123456789"), "6789").Get("Location")
	a.wantResponse(206, "345", "GET", stored, "", "Range", "bytes=3-5")
	a.wantResponse(404, "", "GET", location, "")
	a.wantResponse(201, "", "POST", "/v2/shop/blobs/uploads/?digest="+digestOf(""), "")

	for i, f := range []*fixture{a, b, a} {
		status, err := f.Registry.AppendUpload(
			t.Context(), "shop.build", "task", digestOf("xxx"), int64(i), i == 2, strings.NewReader("x"))
		if err != nil || status.SizeBytes != int64(i+1) {
			t.Fatalf("AppendUpload(chunk %d) = %+v, %v", i, status, err)
		}
	}
	b.wantResponse(200, "xxx", "GET", "/v2/shop.build/blobs/"+digestOf("xxx"), "")

	image := newImage("amd64", "layer")
	a.push("shop/web:1", image)
	must(b.Registry.Prune(t.Context(), api.PruneImagesRequest{All: true}))
	a.wantImage("shop/web:1", true)
	a.wantResponse(200, `["shop/web"]`, "GET", "/v2/_catalog", "")
	if page := must(b.Registry.List(servertest.Admin(t), api.ListImagesRequest{})); len(page.Items) != 1 {
		t.Errorf("List() = %+v, want one image", page.Items)
	}
	b.remove("shop/web:1")
	must(b.Registry.Prune(t.Context(), api.PruneImagesRequest{All: true}))
	a.wantImage("shop/web@"+manifestDigest(image), false) // although server a has cached the manifest
	if left := must(a.Config.RegistryStorage.List(t.Context(), "")); len(left) > 0 {
		t.Errorf("storage = %v, want it empty", left)
	}
}

func TestServersShareDirectory(t *testing.T) {
	a, b := servertest.Pair(t)
	testSharedStorage(t, serveRegistry(t, a), serveRegistry(t, b))
}

func TestServersShareS3(t *testing.T) {
	s3 := s3server.New(t)
	t.Setenv("AWS_ACCESS_KEY_ID", s3.AccessKey)
	t.Setenv("AWS_SECRET_ACCESS_KEY", s3.SecretKey)
	fleet := servertest.New(t, servertest.SQLite(t))
	fleet.Reconfigure(func(c *wiring.Config) {
		c.RegistryStorage = must(blob.NewS3("s3://"+s3.Bucket+"/registry", s3.Endpoint, ""))
	})
	a := serveRegistry(t, fleet)
	testSharedStorage(t, a, serveRegistry(t, fleet.Restarted()))

	large := strings.Repeat("0123456789", 2<<20) // several parts, both when staged and when stored
	a.putBlob("shop", large)
	a.wantResponse(206, "789", "GET", "/v2/shop/blobs/"+digestOf(large), "", "Range", "bytes=-3")
	s3.Stop()
	a.wantResponse(503, "storage is unavailable", "GET", "/v2/shop/blobs/"+digestOf(large), "")
}

// beforeTouch calls a function before each Touch.
type beforeTouch struct {
	blob.Bucket
	fn func()
}

func (b beforeTouch) Touch(ctx context.Context, name string, now time.Time) error {
	b.fn()
	return b.Bucket.Touch(ctx, name, now)
}

func TestPruneSkipsContentUsedByAnotherServer(t *testing.T) {
	fleetA, fleetB := servertest.Pair(t)
	a, b := serveRegistry(t, fleetA), serveRegistry(t, fleetB)
	body, bodyWriter := io.Pipe()
	done := make(chan error)
	go func() { done <- a.Registry.PutBlob(t.Context(), "shop", digestOf("slow"), body) }()
	must(io.WriteString(bodyWriter, "sl"))
	a.Clock.Advance(pastGrace)
	b.prune()
	must(io.WriteString(bodyWriter, "ow"))
	a.check(errors.Join(bodyWriter.Close(), <-done))

	// A push has found an old blob, and is about to mark it as used.
	a.Clock.Advance(pastGrace)
	a.Reconfigure(func(c *wiring.Config) {
		c.RegistryStorage = beforeTouch{c.RegistryStorage, func() {
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			defer cancel()
			if err := b.Registry.Sweep(ctx); err == nil {
				t.Error("Sweep() did not wait for the other server")
			}
		}}
	})
	if ok, err := a.Registry.HasBlob(t.Context(), "shop", digestOf("slow")); !ok {
		t.Errorf("HasBlob() = false, %v; want true", err)
	}
}

func TestTagMatchesOutcomeOfFailedCommit(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	proxy := storetest.NewProxy(t, storetest.MigratedPostgres(t))
	f := serveRegistry(t, servertest.New(t, proxy.URL))
	f.push("shop/web:1", newImage("amd64", "layer"))
	remove := func(beforeCommit func(*store.Tx) error) error {
		ctx := store.WithPreCommitHook(servertest.Admin(t), beforeCommit)
		_, err := f.Registry.Delete(ctx, api.DeleteImageRequest{Reference: "shop/web:1"})
		return err
	}

	err := remove(func(*store.Tx) error { return api.Errorf(api.Conflict, "rolled back") })
	servertest.WantCode(t, "rollback", err, api.Conflict)
	f.wantImage("shop/web:1", true)

	var release func()
	err = remove(func(*store.Tx) error { release = proxy.DelayNextCommit(); return nil })
	servertest.WantCode(t, "lost connection", err, api.Unavailable)
	release()
	wait.For(t, "the commit", func() error {
		return f.Store.QueryRow(t.Context(), `SELECT 1 FROM events WHERE kind = 'image_removed'`).Scan(new(int))
	})
	f.wantImage("shop/web:1", false)
}
