package heartbeat

import (
	"log/slog"
	"slices"

	"github.com/beckon-fleet/beckon/agent/internal/serverclient"
	"github.com/beckon-fleet/beckon/agent/internal/state"
)

// failover cycles through the known server URLs while heartbeats fail.
type failover struct {
	node   *state.Node
	client *serverclient.Client
	log    *slog.Logger

	healthy  bool // the last heartbeat succeeded
	attempts int  // candidates tried during this outage
}

// candidates returns the URLs to try, in order: the configured ones, the last one
// that responded, and the one used to join. The last two ensure that a bad
// configuration cannot strand the node.
func (f *failover) candidates() []string {
	cached := f.node.Cached()
	var urls []string
	for _, server := range append(slices.Clone(cached.Config.Servers), cached.Server, f.node.Identity().Server) {
		if server != "" && !slices.Contains(urls, server) {
			urls = append(urls, server)
		}
	}
	return urls
}

// recordFailure selects the server for the next heartbeat. usedHTTP1 reports
// whether HTTP/1.1 was forced for the failed request; the nudge.Watcher may have
// changed that setting since.
func (f *failover) recordFailure(err error, usedHTTP1 bool) {
	if f.healthy { // most failures are transient, so try the same server once more
		f.healthy, f.attempts = false, 0
		return
	}
	urls := f.candidates()
	next := urls[f.attempts%len(urls)]
	f.attempts++
	// After two passes through the URLs, and every tenth pass from then on, try
	// the other HTTP version in case the network blocks this one.
	if f.attempts%(10*len(urls)) == 2*len(urls) && serverclient.IsNoResponse(err) {
		f.client.ForceHTTP1(!usedHTTP1)
	}
	if next != f.client.Server() {
		f.log.Warn("trying another server URL", "server", next)
		f.client.SetServer(next)
	}
}

// recordSuccess saves the URL that responded, for use after a restart.
func (f *failover) recordSuccess() {
	f.healthy = true
	if server := f.client.Server(); server != f.node.Server() {
		f.log.Info("switched to another server URL", "server", server)
		f.node.UpdateCached(func(c *state.CachedState) { c.Server = server })
	}
}
