package link

import (
	"context"

	"github.com/beckon-fleet/beckon/api/client"
)

// Server is where the calls go: https://host:port.
func (l *Link) Server() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.cfg.Server
}

// SetServer has the following calls go to another server, and ends the stream.
func (l *Link) SetServer(server string) {
	l.mu.Lock()
	unuse := l.unuse
	l.cfg.Server = server
	l.client = &client.Client{Base: server, HTTP: l.client.HTTP, Header: l.client.Header}
	l.used, l.unuse = context.WithCancel(context.Background())
	l.mu.Unlock()
	unuse()
}
