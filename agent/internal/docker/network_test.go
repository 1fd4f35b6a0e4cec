package docker

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"runtime"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestFreeSubnetAvoidsRoutes(t *testing.T) {
	route := func(addr, mask [4]byte) string {
		return fmt.Sprintf("eth0 %08X 0 1 0 0 0 %08X 0 0 0\n",
			binary.NativeEndian.Uint32(addr[:]), binary.NativeEndian.Uint32(mask[:]))
	}
	table := "Iface Destination Gateway Flags RefCnt Use Metric Mask\n" +
		route([4]byte{}, [4]byte{128}) + route([4]byte{10, 213}, [4]byte{255, 255, 254})
	if got, _ := freeSubnet(parseRoutes(table)); got.String() != "10.213.2.0/24" {
		t.Errorf("freeSubnet() = %s, want 10.213.2.0/24", got)
	}
	if got, ok := freeSubnet(parseRoutes(route([4]byte{10}, [4]byte{255}))); ok {
		t.Errorf("freeSubnet(10.0.0.0/8) = %s, want none", got)
	}
}

func TestListensOnLoopbackOnly(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("requires /proc")
	}
	for address, want := range map[string]bool{"127.0.0.1:0": true, ":0": false} {
		l, err := net.Listen("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		if got := listensOnLoopbackOnly(socketTable(os.Getpid()), l.Addr().(*net.TCPAddr).Port); got != want {
			t.Errorf("listensOnLoopbackOnly(%s) = %t, want %t", l.Addr(), got, want)
		}
		_ = l.Close()
	}
}

func TestPortProxyCloseIsReportedAsConnectionRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conn, proxy := net.Pipe()
		time.AfterFunc(50*time.Millisecond, func() { _ = proxy.Close() })
		if _, err := confirmAccepted(conn, 80); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("confirmAccepted() = %v, want ECONNREFUSED", err)
		}
	})
}
