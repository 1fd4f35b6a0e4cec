package faultnet

import (
	"context"
	"net"
	"sync"
)

// Blackhole is a dialer whose connections can be made to drop all traffic
// without reporting an error.
type Blackhole struct {
	Next func(ctx context.Context, network, address string) (net.Conn, error) // underlying dialer

	mu    sync.Mutex
	conns []*blackholeConn
}

type blackholeConn struct {
	net.Conn
	dropping chan struct{} // closed by DropTraffic
	closed   chan struct{}
	once     sync.Once
}

// Dial is suitable for agent.Config.Dial.
func (b *Blackhole) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	c, err := b.Next(ctx, network, address)
	if err != nil {
		return nil, err
	}
	conn := &blackholeConn{Conn: c, dropping: make(chan struct{}), closed: make(chan struct{})}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.conns = append(b.conns, conn)
	return conn, nil
}

// DropTraffic blackholes all existing connections. New ones work normally.
func (b *Blackhole) DropTraffic() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, c := range b.conns {
		close(c.dropping)
	}
	b.conns = nil
}

func (c *blackholeConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	select {
	case <-c.dropping:
		<-c.closed
		return 0, net.ErrClosed
	default:
		return n, err
	}
}

func (c *blackholeConn) Write(p []byte) (int, error) {
	select {
	case <-c.dropping:
		return len(p), nil
	default:
		return c.Conn.Write(p)
	}
}

func (c *blackholeConn) Close() error {
	c.once.Do(func() { close(c.closed) })
	return c.Conn.Close()
}
