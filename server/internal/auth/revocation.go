package auth

import "github.com/beckon-fleet/beckon/server/internal/store"

// revocationTopic is the bus topic that reports a revoked token or session.
const revocationTopic = "operator-revocation"

// NextRevocation returns a channel that is closed when any operator token or
// session may have been revoked after the call, on this server or another.
func (o *Operators) NextRevocation() <-chan struct{} {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.revoked
}

// announceRevocation notifies all servers when tx commits.
func (o *Operators) announceRevocation(tx *store.Tx) {
	tx.Publish(revocationTopic, "")
	tx.AfterCommit(o.signalRevocation)
}

func (o *Operators) signalRevocation() {
	o.mu.Lock()
	defer o.mu.Unlock()
	close(o.revoked)
	o.revoked = make(chan struct{})
}
