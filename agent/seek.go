package agent

import (
	"slices"

	"github.com/beckon-fleet/beckon/agent/internal/state"
)

// places are where the server may be, in the order in which they are tried:
// where the node was told, where it answered last, and where the node joined. So a
// wrong word costs time, and never the node.
func places(memo state.CachedState, joined string) []string {
	var all []string
	for _, server := range append(slices.Clone(memo.Config.Servers), memo.Server, joined) {
		if server != "" && !slices.Contains(all, server) {
			all = append(all, server)
		}
	}
	return all
}

// seek has the next heartbeat look elsewhere. A server that has answered gets a
// second try: most failures are of the way, and short. Of the heartbeat loop alone,
// as found. Now and then another HTTP is spoken, should the way not bear the one that failed,
// which is HTTP/1.1 where old says so: a stream may have found out meanwhile.
func (a *Agent) seek(err error, old bool) {
	if a.heard {
		a.heard, a.tried = false, 0
		return
	}
	a.mu.Lock()
	all := places(a.memo, a.identity.Server)
	a.mu.Unlock()
	next := all[a.tried%len(all)]
	if a.tried++; a.tried%(10*len(all)) == 2*len(all) && mute(err) {
		a.link.ForceHTTP1(!old)
	}
	if next != a.link.Server() {
		a.cfg.Log.Warn("looking for the server elsewhere", "server", next)
		a.link.SetServer(next)
	}
}

// found keeps where the server has answered: there the next process begins.
func (a *Agent) found() {
	a.heard = true
	server := a.link.Server()
	a.mu.Lock()
	known := a.memo.Server == server || a.memo.Server == "" && a.identity.Server == server
	a.mu.Unlock()
	if !known {
		a.cfg.Log.Info("the server is elsewhere now", "server", server)
		a.remember(func(m *state.CachedState) { m.Server = server })
	}
}
