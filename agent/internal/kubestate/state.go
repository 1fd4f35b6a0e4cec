// Package kubestate stores the Kubernetes agent's identity in a Secret, so that it
// survives the replacement of the pod. See ADR 51.
package kubestate

import (
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

// format is the version of [State]. Increment it for any change that older agents
// would misread.
const format = 1

// ErrUnreadable is returned if the Secret's contents are corrupt or have an unknown
// format. They are never replaced automatically.
var ErrUnreadable = errors.New("unreadable agent state")

// State is the contents of the Secret. Its pointers refer to immutable values.
type State struct {
	Format int `json:"format"`
	// Session identifies the last agent process that opened the Secret. Only that
	// process may write to the Secret.
	Session string `json:"session"`

	// Identity is nil before the first join and after a revocation. Its approval code
	// is not stored, but derived from JoinKey.
	Identity *state.Identity `json:"identity,omitempty"`
	// JoinKey is the PEM key that the node joined with. It is retained until the node
	// is approved, because a renewal replaces the identity's key.
	JoinKey string `json:"join_key,omitempty"`
	// TokenSHA256 identifies the token of the last successful join.
	TokenSHA256 string            `json:"token_sha256,omitempty"`
	Cached      state.CachedState `json:"cached,omitzero"`

	PendingJoin *PendingJoin      `json:"pending_join,omitempty"`
	Revocation  *state.Revocation `json:"revocation,omitempty"`
	Rejection   *Rejection        `json:"rejection,omitempty"`
	// IgnoredSettings is a hash of the connection settings with which a join failed
	// while the agent already had an identity. The agent does not try to join again
	// while its settings have this hash.
	IgnoredSettings string `json:"ignored_settings,omitempty"`
}

// PendingJoin holds the key of a join in progress, so that the server recognizes a
// retry after a lost response or a crash.
type PendingJoin struct {
	TokenSHA256 string `json:"token_sha256"`
	Key         string `json:"key"` // PEM
}

// Rejection records a failure that an immediate retry would not fix.
type Rejection struct {
	Settings string    `json:"settings"`       // hash of the connection settings that failed
	Code     api.Code  `json:"code,omitempty"` // empty unless the error came from the server
	Message  string    `json:"message"`        // the reason and the fix
	At       time.Time `json:"at"`
}

func approvalCode(joinKey string) seal.ApprovalCode { return seal.DeriveApprovalCode([]byte(joinKey)) }

func (s State) encode() ([]byte, error) {
	s.Format = format
	if s.Identity == nil || s.Identity.ApprovalCode == "" {
		s.JoinKey = ""
	} else {
		id := *s.Identity
		id.ApprovalCode = ""
		s.Identity = &id
	}
	return json.Marshal(s)
}

// decode is the inverse of encode. Empty data is the state of a new installation.
func decode(data []byte) (s State, err error) {
	if len(data) == 0 {
		return s, nil
	}
	if err := json.Unmarshal(data, &s); err != nil {
		return s, fmt.Errorf("%w: %w", ErrUnreadable, err)
	}
	if s.Format != format {
		return s, fmt.Errorf("%w: it has format %d, but this version reads only %d", ErrUnreadable, s.Format, format)
	}
	if s.Identity == nil {
		return s, nil
	}
	if err := s.Identity.Validate(); err != nil {
		return s, fmt.Errorf("%w: %w", ErrUnreadable, err)
	}
	if s.JoinKey != "" {
		s.Identity.ApprovalCode = approvalCode(s.JoinKey)
	}
	return s, nil
}
