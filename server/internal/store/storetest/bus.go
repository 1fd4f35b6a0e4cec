package storetest

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/server/internal/store"
)

// RunBus runs the store's bus until the test ends, and waits for it to connect.
func RunBus(t *testing.T, st *store.Store) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		st.Bus().Run(ctx, slog.New(slog.NewTextHandler(t.Output(), nil)))
	}()
	t.Cleanup(func() {
		cancel()
		<-done
	})
	for deadline := time.Now().Add(30 * time.Second); st.Bus().Sync(ctx) != nil; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("the bus did not connect")
		}
	}
}
