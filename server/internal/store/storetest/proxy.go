package storetest

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"net/url"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
)

// Proxy forwards connections to PostgreSQL and injects faults.
type Proxy struct {
	// URL is the database URL that connects through the proxy.
	URL string

	mu                sync.Mutex
	busConns          map[net.Conn]bool // connections of package bus; true if frozen by FreezeBus
	busBlocked        bool
	dropNotifications bool
	commitDelay       <-chan struct{}
	conns             map[net.Conn]bool
	refusing          bool

	partition sync.RWMutex // locked while nothing is forwarded
}

// NewProxy starts a proxy for the database at databaseURL, until the test ends.
func NewProxy(t *testing.T, databaseURL string) *Proxy {
	t.Helper()
	config, err := pgconn.ParseConfig(databaseURL)
	if err != nil {
		t.Fatal(err)
	}
	u, err := url.Parse(databaseURL)
	if err != nil {
		t.Fatal(err)
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	query := u.Query()
	query.Del("host")
	query.Del("port")
	query.Set("sslmode", "disable")
	u.Host, u.RawQuery = listener.Addr().String(), query.Encode()
	p := &Proxy{URL: u.String(), busConns: map[net.Conn]bool{}, conns: map[net.Conn]bool{}}
	network, address := pgconn.NetworkAddress(config.Host, config.Port)
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			go p.serve(client, network, address)
		}
	}()
	return p
}

// Disconnect closes all connections and refuses new ones until reconnect is called.
func (p *Proxy) Disconnect() (reconnect func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.refusing = true
	for conn := range p.conns {
		conn.Close()
	}
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.refusing = false
	}
}

// Partition forwards nothing, not even the end of a connection, until heal is called.
func (p *Proxy) Partition() (heal func()) {
	p.partition.Lock()
	return p.partition.Unlock
}

// read is like readMessage, but withholds the result during a partition.
func (p *Proxy) read(r io.Reader, typeBytes int) ([]byte, error) {
	message, err := readMessage(r, typeBytes)
	p.partition.RLock()
	defer p.partition.RUnlock()
	return message, err
}

// BlockBus closes the connections on which package bus passes messages between
// servers with LISTEN and NOTIFY, and refuses new ones.
func (p *Proxy) BlockBus() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.busBlocked = true
	for conn := range p.busConns {
		conn.Close()
	}
}

// FreezeBus silently discards what the database sends on the current connections of
// package bus.
func (p *Proxy) FreezeBus() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for conn := range p.busConns {
		p.busConns[conn] = true
	}
}

// DropNotifications discards all notifications, like a pooler in transaction mode.
func (p *Proxy) DropNotifications() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.dropNotifications = true
}

// DelayNextCommit disconnects the client that sends the next COMMIT, and forwards the
// statement when release is called.
func (p *Proxy) DelayNextCommit() (release func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delay := make(chan struct{})
	p.commitDelay = delay
	return func() { close(delay) }
}

func (p *Proxy) serve(client net.Conn, network, address string) {
	defer client.Close()
	in := bufio.NewReader(client)
	message, err := p.read(in, 0)
	if err != nil || !p.admit(client, message) {
		return
	}
	server, err := net.Dial(network, address)
	if err != nil {
		return
	}
	defer server.Close()
	go p.forwardResponses(client, bufio.NewReader(server))
	for ; err == nil; message, err = p.read(in, 1) {
		if delay := p.delayFor(message); delay != nil {
			client.Close()
			<-delay
		}
		if _, err := server.Write(message); err != nil {
			return
		}
	}
}

func (p *Proxy) admit(client net.Conn, startup []byte) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.conns[client] = true
	if p.refusing || !bytes.Contains(startup, []byte("beckon-bus-")) {
		return !p.refusing
	}
	p.busConns[client] = false
	return !p.busBlocked
}

func (p *Proxy) delayFor(message []byte) (delay <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if message[0] == 'Q' && string(message[5:]) == "commit\x00" {
		delay, p.commitDelay = p.commitDelay, nil
	}
	return delay
}

func (p *Proxy) forwardResponses(client net.Conn, server io.Reader) {
	defer client.Close()
	for {
		message, err := p.read(server, 1)
		if err != nil {
			return
		}
		p.mu.Lock()
		drop := p.busConns[client] || p.dropNotifications && message[0] == 'A'
		p.mu.Unlock()
		if !drop {
			_, _ = client.Write(message) // Proxy.serve detects a closed connection
		}
	}
}

// readMessage reads a message of PostgreSQL's protocol. typeBytes is 0 for the first
// message of a client, and otherwise 1.
func readMessage(r io.Reader, typeBytes int) ([]byte, error) {
	header := make([]byte, typeBytes+4)
	if _, err := io.ReadFull(r, header); err != nil {
		return nil, err
	}
	body := make([]byte, binary.BigEndian.Uint32(header[typeBytes:])-4)
	_, err := io.ReadFull(r, body)
	return append(header, body...), err
}
