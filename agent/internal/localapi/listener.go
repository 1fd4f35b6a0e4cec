package localapi

import (
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
)

// Limits on concurrent connections, which any user can open.
const (
	maxConnsPerUser = 32
	maxConns        = 256
)

// peerListener identifies the user behind each connection and enforces the
// connection limits.
type peerListener struct {
	*net.UnixListener

	mu    sync.Mutex
	conns map[*peerConn]struct{}
}

func listen(dir PublicDir) (*peerListener, error) {
	if err := dir.Create(); err != nil {
		return nil, err
	}
	if err := dir.Remove(socketName); err != nil {
		return nil, fmt.Errorf("remove stale socket: %w", err)
	}
	path := dir.path(socketName)
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	if err != nil {
		return nil, fmt.Errorf("%w (the socket path has %d bytes; the limit is about 100)", err, len(path))
	}
	if err := os.Chmod(path, 0o666); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return &peerListener{UnixListener: l, conns: map[*peerConn]struct{}{}}, nil
}

// Accept returns the next connection as a *peerConn. It drops connections that
// exceed a limit or whose user is unknown.
func (l *peerListener) Accept() (net.Conn, error) {
	for {
		raw, err := l.AcceptUnix()
		if err != nil {
			return nil, err
		}
		uid, err := peerUID(raw)
		c := &peerConn{UnixConn: raw, listener: l, uid: uid}
		if err == nil && l.admit(c) {
			return c, nil
		}
		raw.Close()
	}
}

func (l *peerListener) admit(c *peerConn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	sameUser := 0
	for other := range l.conns {
		if other.uid == c.uid {
			sameUser++
		}
	}
	if sameUser >= maxConnsPerUser || len(l.conns) >= maxConns {
		return false
	}
	l.conns[c] = struct{}{}
	return true
}

// interruptReads keeps clients that are slow to send a request from delaying
// shutdown. Responses can still be written.
func (l *peerListener) interruptReads() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for c := range l.conns {
		_ = c.CloseRead() // fails only if the client has disconnected
	}
}

// peerConn is a connection from a known user.
type peerConn struct {
	*net.UnixConn
	listener *peerListener
	uid      int
}

func (c *peerConn) Close() error {
	c.listener.mu.Lock()
	delete(c.listener.conns, c)
	c.listener.mu.Unlock()
	return c.UnixConn.Close()
}
