package state

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/beckon-fleet/beckon/api/seal"
)

// ErrNotJoined is returned when the state directory contains no identity.
var ErrNotJoined = errors.New("this machine has not joined; run the command that `beckon token create` prints")

// Store persists the changes to a [Node]. On a machine, it is a [Dir]. The
// Kubernetes agent has its own implementation.
type Store interface {
	// SaveIdentity makes id the identity that the next process uses.
	SaveIdentity(id *Identity) error
	// PruneIdentities removes any older identities that SaveIdentity retained.
	PruneIdentities() error
	// SaveCachedState replaces the cached state.
	SaveCachedState(CachedState) error
}

// Node is a running agent's in-memory view of its identity and cached state.
// Changes are written through to its [Store].
//
// It is safe for concurrent use, but only one goroutine may change the identity.
type Node struct {
	store    Store
	log      *slog.Logger
	approved chan struct{}

	identity atomic.Pointer[Identity]
	pruned   bool // no older identities remain in the store

	updateMu sync.Mutex // serializes UpdateCached
	cached   atomic.Pointer[CachedState]
}

// LoadNode returns the Node for id, with its cached state read from dir.
func LoadNode(dir *Dir, id *Identity) (*Node, error) {
	cached, err := dir.LoadCachedState(id.NodeID)
	if err != nil {
		return nil, err
	}
	return NewNode(dir, id, cached, dir.log), nil
}

// NewNode returns a Node that saves its changes to store.
func NewNode(store Store, id *Identity, cached CachedState, log *slog.Logger) *Node {
	n := &Node{store: store, log: log, approved: make(chan struct{})}
	n.identity.Store(id)
	n.cached.Store(&cached)
	if id.ApprovalCode == "" {
		close(n.approved)
	}
	return n
}

// ID returns the node ID.
func (n *Node) ID() string { return n.Identity().NodeID }

// Identity returns the current identity, which must not be modified.
func (n *Node) Identity() *Identity { return n.identity.Load() }

// SigningKeys returns the keys that currently verify the server's signatures.
func (n *Node) SigningKeys() seal.Keys { return n.Identity().SigningKeys() }

// Tier returns the highest privilege level that commands may have on this node, or
// nil if there is no limit. The server can lower the tier chosen at join time but
// never raise it.
func (n *Node) Tier() *int { return n.Cached().Config.EffectiveTier(n.Identity().Tier) }

// Approved returns a channel that is closed once the node may receive work.
func (n *Node) Approved() <-chan struct{} { return n.approved }

// WaitApproved blocks until the node is approved, or returns ctx's error.
func (n *Node) WaitApproved(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-n.approved:
		return nil
	}
}

// ReplaceIdentity saves id and, if that succeeds, makes it current.
func (n *Node) ReplaceIdentity(id *Identity) error {
	if err := n.store.SaveIdentity(id); err != nil {
		return err
	}
	n.identity.Store(id)
	n.pruned = false
	return nil
}

// UpdateRegistration records the name and approval reported by the server. An
// empty name is ignored. The change takes effect even if it cannot be saved,
// because the server reports it again after a restart.
func (n *Node) UpdateRegistration(name string, approved bool) {
	next := *n.Identity()
	newlyApproved := approved && next.ApprovalCode != ""
	name = cmp.Or(name, next.Name)
	if !newlyApproved && name == next.Name {
		return
	}
	next.Name = name
	if newlyApproved {
		next.ApprovalCode = ""
	}
	if err := n.ReplaceIdentity(&next); err != nil {
		n.log.Warn("failed to save the node's name and approval", "err", err)
		n.identity.Store(&next)
	}
	if newlyApproved {
		n.log.Info("an operator has approved this node", "name", name)
		close(n.approved)
	}
}

// ConfirmIdentity records that the server accepted the current identity, and
// removes the older identities from the store.
func (n *Node) ConfirmIdentity() {
	if n.pruned {
		return
	}
	n.pruned = true
	if err := n.store.PruneIdentities(); err != nil {
		n.log.Warn("failed to remove old identities", "err", err)
	}
}

// Cached returns the cached state.
func (n *Node) Cached() CachedState { return *n.cached.Load() }

// UpdateCached modifies and saves the cached state. If saving fails, the change
// lasts until the agent exits.
func (n *Node) UpdateCached(update func(*CachedState)) {
	n.updateMu.Lock()
	defer n.updateMu.Unlock()
	next := n.Cached()
	update(&next)
	n.cached.Store(&next)
	if err := n.store.SaveCachedState(next); err != nil {
		n.log.Warn("failed to save cached state", "err", err)
	}
}

// Server returns the URL of the server that last responded.
func (n *Node) Server() string { return cmp.Or(n.Cached().Server, n.Identity().Server) }
