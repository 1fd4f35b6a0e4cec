package admission

import (
	"net"
	"runtime"
	"sync/atomic"
)

// acceptsPerYield is how many connections are accepted before other goroutines run.
const acceptsPerYield = 16

// Listener returns a listener that accepts connections no faster than the server
// can set them up. Excess connections wait in the kernel's listen backlog.
//
// When a large fleet reconnects, its TLS handshakes need many seconds of CPU time.
// Without this listener, all handshakes would start at once, every request would wait
// behind them in the Go scheduler, and most would time out half done. A limit on
// concurrent handshakes is no alternative, because slow clients could block the rest.
func Listener(l net.Listener) net.Listener { return &yieldingListener{Listener: l} }

type yieldingListener struct {
	net.Listener
	accepts atomic.Int64
}

// Accept implements [net.Listener].
func (l *yieldingListener) Accept() (net.Conn, error) {
	if l.accepts.Add(1)%acceptsPerYield == 0 {
		runtime.Gosched() // returns at once if there is CPU time to spare
	}
	return l.Listener.Accept()
}
