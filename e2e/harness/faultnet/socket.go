package faultnet

import (
	"context"
	"io"
	"net"
	"sync"
	"testing"
)

// RelaySocket forwards connections from a new Unix socket at path to the one at
// target. The returned function, which also runs when the test ends, removes the
// new socket and closes its connections.
func RelaySocket(t testing.TB, path, target string) (stop func()) {
	t.Helper()
	listener, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	return Forward(t, listener, target)
}

// Forward forwards the connections that listener accepts to target, an address of
// the same network type. The returned function, which also runs when the test ends,
// closes the listener and its connections.
func Forward(t testing.TB, listener net.Listener, target string) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	forward := func(to, from net.Conn) {
		defer to.Close()
		defer context.AfterFunc(ctx, func() { to.Close() })()
		_, _ = io.Copy(to, from) // the peers see any error as a closed connection
	}
	wg.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			server, err := net.Dial(listener.Addr().Network(), target)
			if err != nil {
				client.Close()
				continue
			}
			wg.Go(func() { forward(server, client) })
			wg.Go(func() { forward(client, server) })
		}
	})
	stop = func() {
		listener.Close()
		cancel()
		wg.Wait()
	}
	t.Cleanup(stop)
	return stop
}
