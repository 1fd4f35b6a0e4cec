package proc

import (
	"fmt"
	"math/rand/v2"
	"net"
	"testing"
)

// FreeAddr reserves an unused loopback TCP address until the test ends.
//
// The port is below the ephemeral range, so a restarted server can bind it
// again, and above the range that agents assign to instances.
func FreeAddr(t testing.TB) string {
	t.Helper()
	for range 1000 {
		address := fmt.Sprintf("127.0.0.1:%d", 30000+rand.N(2768))
		// Holding the UDP port of the same number reserves it across test
		// processes.
		reservation, err := net.ListenPacket("udp", address)
		if err != nil {
			continue
		}
		listener, err := net.Listen("tcp", address)
		if err != nil {
			reservation.Close()
			continue
		}
		listener.Close()
		t.Cleanup(func() { reservation.Close() })
		return address
	}
	t.Fatal("no free port on 127.0.0.1")
	return ""
}
