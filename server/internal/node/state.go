package node

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// agentState holds the columns of a node that its agent's requests read.
type agentState struct {
	kind         api.NodeKind
	status       api.NodeStatus
	session      string
	allowSigned  bool
	configDigest string

	commands, secrets, access, routes, peers, upgrade int64 // cursors (change counters)
}

// agentStates is keyed by node ID.
const agentStates store.KeyedCache[agentState] = "node"

// Invalidate must be called by a transaction that changes a node's status, agent
// session, signed mode permission, settings or cursors, or deletes the node.
func Invalidate(tx *store.Tx, id string) { agentStates.Invalidate(tx, id) }

// SetCommandsCursor is used instead of [Invalidate] by a transaction that has
// advanced the node's commands cursor to the given value. Nudging the node then
// needs no query.
func SetCommandsCursor(tx *store.Tx, id string, cursor int64) {
	agentStates.Apply(tx, id, func(s agentState) agentState {
		s.commands = max(s.commands, cursor)
		return s
	})
}

// joinedState returns the cached state of a node. Its errors are those of
// [Service.CheckJoined].
func (s *Service) joinedState(ctx context.Context, id string) (agentState, error) {
	state, err := agentStates.Get(ctx, s.store, id, loadAgentState)
	if err != nil {
		return state, err
	}
	return state, s.checkStatus(id, state.status, s.store.Now())
}

func loadAgentState(tx *store.Tx, id string) (s agentState, err error) {
	var settings layeredSettings
	err = tx.QueryRow(`
		SELECT kind, status, agent_session, allow_signed,
			commands_cursor, secrets_cursor, access_cursor, routes_cursor, peers_cursor, upgrade_cursor,
			`+settingsColumns+`
		FROM nodes WHERE id = $1`, id).
		Scan(&s.kind, &s.status, &s.session, &s.allowSigned,
			&s.commands, &s.secrets, &s.access, &s.routes, &s.peers, &s.upgrade,
			store.JSON(&settings.node), store.JSON(&settings.global), &settings.maxClusterTier)
	switch {
	case errors.Is(err, sql.ErrNoRows):
		return s, api.Errorf(api.NodeUnknown, "unknown node %s; %s", id, restoreHint)
	case err != nil:
		return s, fmt.Errorf("read node: %w", err)
	}
	config, err := settings.config()
	s.configDigest = config.Digest
	if s.status == api.StatusPending { // not cached, because pending nodes are deleted in bulk
		return s, notJoinedError(id, s.status)
	}
	return s, err
}
