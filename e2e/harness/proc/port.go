package proc

import (
	"fmt"
	"math/rand/v2"
	"net"
	"testing"
)

// Free is such an address. No other test gets it until this one ends.
func FreeAddr(t testing.TB) string {
	t.Helper()
	for range 1000 {
		address := fmt.Sprintf("127.0.0.1:%d", 30000+rand.N(2768))
		// Its UDP port stands for it, in the tests of other processes too.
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
	t.Fatal("no port of 127.0.0.1 is free")
	return ""
}
