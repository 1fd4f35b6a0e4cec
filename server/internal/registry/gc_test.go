package registry_test

import (
	"fmt"
	"io"
	"sync"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/server/internal/fleetpause"
	"github.com/beckon-fleet/beckon/server/internal/registry"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

func TestPruneRetainsReferencedContent(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, fleet *servertest.Fleet) {
		f := serveRegistry(t, fleet)
		garbage := newImage("amd64", "base", "garbage")
		f.push("shop:1", garbage)
		f.push("shop:1", newIndex(newImage("amd64", "base", "amd"), newImage("arm64", "arm")))
		built := f.storeUntagged("shop.build", newImage("amd64", "base", "built")).Image()
		f.retain("shop", "build 1", built)
		f.retain("shop", "build 3", built)
		f.update(func(tx *store.Tx) error { return registry.Release(tx, "build 1") })

		size := must(garbage.Size()) + int64(len(must(garbage.RawConfigFile()))+len("garbage"))
		if got, want := f.prune(), (api.PruneImagesResponse{RecentBytes: size}); got != want {
			t.Errorf("Prune() in the grace period = %+v, want %+v", got, want)
		}
		before := must(f.Registry.Usage(t.Context()))
		f.Clock.Advance(pastGrace)
		if got, want := f.prune(), (api.PruneImagesResponse{Manifests: 1, Blobs: 2, FreedBytes: size}); got != want {
			t.Errorf("Prune() = %+v, want %+v", got, want)
		}
		if got := must(f.Registry.Usage(t.Context())); got.SizeBytes != before.SizeBytes-size || got.Blobs != before.Blobs-3 {
			t.Errorf("Usage() = %+v, want 3 blobs and %d bytes less than %+v", got, size, before)
		}
		f.wantImage("shop@"+manifestDigest(garbage), false)
		f.wantImage("shop:1", true)

		f.remove("shop:1")
		f.Clock.Advance(pastGrace)
		f.check(f.Registry.Sweep(t.Context()))
		f.wantImage(built, true)
		f.wantResponse(200, `["shop.build"]`, "GET", "/v2/_catalog", "")

		f.update(func(tx *store.Tx) error { return registry.Release(tx, "build 3") })
		must(f.Registry.Prune(t.Context(), api.PruneImagesRequest{All: true}))
		if got := must(f.Registry.Usage(t.Context())); got.Blobs != 0 {
			t.Errorf("Usage() = %+v, want an empty registry", got)
		}
	})
}

func TestPruneRetainsContentOfPushesAndDeploysInProgress(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	skipped, resolved := newImage("amd64", "skipped"), newImage("amd64", "resolved")
	f.storeUntagged("shop", skipped)
	f.push("shop/web:1", resolved)
	stale := f.startUpload("blog")
	body, bodyWriter := io.Pipe()
	done := make(chan error)
	go func() { done <- f.Registry.PutBlob(t.Context(), "slow", digestOf("slow"), body) }()
	must(io.WriteString(bodyWriter, "sl"))
	f.Clock.Advance(pastGrace)

	// Simulate a push that checks for existing blobs, and a deploy that resolves a tag.
	f.wantResponse(200, "", "HEAD", "/v2/shop/blobs/"+digestOf("skipped"), "")
	f.wantResponse(200, "", "HEAD", "/v2/shop/blobs/"+must(skipped.ConfigName()).String(), "")
	f.wantImage("shop/web:1", true)
	f.remove("shop/web:1")
	fresh := f.startUpload("blog")
	f.prune()

	f.wantResponse(201, "", "PUT", "/v2/shop/manifests/1", string(must(skipped.RawManifest())))
	f.wantImage("shop/web@"+manifestDigest(resolved), true)
	f.wantResponse(404, "", "GET", stale, "")
	f.wantResponse(204, "", "GET", fresh, "")
	must(io.WriteString(bodyWriter, "ow"))
	f.check(bodyWriter.Close())
	f.check(<-done)
}

func TestPruneDuringPushes(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	f := newFixture(t)
	for round := range 20 {
		// The shared layer is unreferenced and past its grace period.
		f.Clock.Advance(pastGrace)
		var wg sync.WaitGroup
		wg.Go(func() {
			for range 5 {
				if err := f.Registry.Sweep(t.Context()); err != nil {
					t.Error(err)
				}
			}
		})
		f.push("shop:1", newImage("amd64", "shared", fmt.Sprint(round)))
		wg.Wait()
		f.wantImage("shop:1", true)
		f.remove("shop:1")
	}
}

func TestPruneIsPausedAfterRestore(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	image := f.storeUntagged("shop.build", newImage("amd64", "newer than the backup")).Image()
	f.update(fleetpause.Set)
	f.Clock.Advance(pastGrace)
	f.check(f.Registry.Sweep(t.Context()))
	_, err := f.Registry.Prune(t.Context(), api.PruneImagesRequest{All: true})
	servertest.WantCode(t, "Prune", err, api.InvalidState)
	f.wantImage(image, true)
}
