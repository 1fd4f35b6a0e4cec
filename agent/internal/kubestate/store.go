package kubestate

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"sync"

	"github.com/beckon-fleet/beckon/agent/internal/kubeapi"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/dynamic"
)

const (
	// dataKey is the entry of the Secret that holds the [State].
	dataKey = "state.json"
	// writeAttempts limits the retries after a conflict or a rotated token.
	writeAttempts = 3
)

// ErrSuperseded is returned once the Secret belongs to another process.
var ErrSuperseded = errors.New("another pod has taken over the identity Secret, or its data was deleted")

// Store writes changes through to the Secret. It implements [state.Store] and is
// safe for concurrent use.
type Store struct {
	ctx     context.Context // cancels requests at shutdown; state.Store has no contexts
	secrets dynamic.ResourceInterface
	name    string // of the Secret
	path    string // NAMESPACE/NAME, for errors
	session api.AgentSession

	mu     sync.Mutex
	secret *unstructured.Unstructured // as last read or written
	state  State                      // as last written
}

// Open reads an existing Secret and writes a new agent session ID to it. The write
// proves that the Secret is writable, and stops any earlier process from writing it.
// The Store is usable until ctx is done.
//
// It returns [ErrUnreadable] or an error of the Kubernetes API.
func Open(ctx context.Context, client *kubeapi.Client, namespace, name string) (*Store, error) {
	s := &Store{ctx: ctx, secrets: client.Secrets(namespace), name: name, path: namespace + "/" + name}
	ctx, cancel := context.WithTimeout(ctx, kubeapi.WriteTimeout)
	defer cancel()
	secret, stored, err := s.read(ctx)
	if err != nil {
		return nil, err
	}
	// A higher start count in the same epoch lets this process take over at once.
	// See PROTOCOL.md, "Agent sessions".
	s.session = api.AgentSession{Epoch: rand.Text(), Starts: 1, Random: rand.Text()}
	if prev, err := api.ParseAgentSession(stored.Session); err == nil {
		s.session.Epoch, s.session.Starts = prev.Epoch, prev.Starts+1
	}
	stored.Session, s.secret = s.session.String(), secret
	if err := s.write(ctx, stored); err != nil {
		return nil, err
	}
	return s, nil
}

// Session returns the agent session of this process.
func (s *Store) Session() api.AgentSession { return s.session }

// State returns the state that was last written.
func (s *Store) State() State {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state
}

// Update applies change and writes the Secret, unless the state is the same. If it
// fails, [Store.State] does not change. It returns [ErrSuperseded] or an error of the
// Kubernetes API.
func (s *Store) Update(change func(*State)) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	ctx, cancel := context.WithTimeout(s.ctx, kubeapi.WriteTimeout)
	defer cancel()
	next := s.state
	change(&next)
	for attempt := 1; ; attempt++ {
		err := s.write(ctx, next)
		if attempt == writeAttempts || !apierrors.IsConflict(err) && !apierrors.IsUnauthorized(err) {
			return err
		}
		// Retry if only the metadata has changed, as it does in a Helm upgrade.
		secret, err := s.readOwned(ctx)
		if err != nil {
			return err
		}
		s.secret = secret
	}
}

// Superseded reports whether the Secret is known to belong to another process.
func (s *Store) Superseded() bool {
	ctx, cancel := context.WithTimeout(s.ctx, kubeapi.Timeout)
	defer cancel()
	_, err := s.readOwned(ctx)
	return errors.Is(err, ErrSuperseded)
}

// JoinKey returns the key and approval code for a join with the token that has the
// given hash. It reuses the key of an earlier attempt, or generates and stores one.
func (s *Store) JoinKey(tokenSHA256 string) (key state.Key, err error) {
	if pending := s.State().PendingJoin; pending != nil && pending.TokenSHA256 == tokenSHA256 {
		key, err = state.ParseKey(pending.Key)
	} else {
		key, err = state.NewKey()
	}
	if err != nil {
		return key, fmt.Errorf("join key in Secret %s: %w: %w", s.path, ErrUnreadable, err)
	}
	key.Code = approvalCode(key.PEM)
	return key, s.Update(func(st *State) { st.PendingJoin = &PendingJoin{TokenSHA256: tokenSHA256, Key: key.PEM} })
}

// CompleteJoin stores id, the validated identity that the server issued for the join
// token with the given hash. It discards all state from any earlier join.
func (s *Store) CompleteJoin(id *state.Identity, tokenSHA256 string) error {
	return s.Update(func(st *State) {
		*st = State{
			Session: st.Session, Identity: id, JoinKey: id.Key, TokenSHA256: tokenSHA256,
			Cached: state.CachedState{NodeID: id.NodeID},
		}
	})
}

// Revoke replaces the node's keys and configuration with a record of the revocation.
func (s *Store) Revoke(r state.Revocation) error {
	return s.Update(func(st *State) {
		st.Identity, st.Cached, st.Revocation = nil, state.CachedState{}, &r
	})
}

// SaveIdentity implements [state.Store].
func (s *Store) SaveIdentity(id *state.Identity) error {
	return s.Update(func(st *State) { st.Identity = id })
}

// PruneIdentities implements [state.Store]. Updates of a Secret are atomic and
// durable, so there are no older identities.
func (s *Store) PruneIdentities() error { return nil }

// SaveCachedState implements [state.Store]. To avoid periodic writes, it does not
// store cached.TransportFallback, and stores the config's sequence number only if the
// config has changed. The sequence number prevents replays of older configs, and a
// replay of a config that equals the current one has no effect.
func (s *Store) SaveCachedState(cached state.CachedState) error {
	return s.Update(func(st *State) {
		st.Cached.Server = cached.Server
		if cached.Config.Digest != st.Cached.Config.Digest {
			st.Cached.Config, st.Cached.ConfigSeq = cached.Config, cached.ConfigSeq
		}
	})
}

func (s *Store) read(ctx context.Context) (*unstructured.Unstructured, State, error) {
	var stored State
	secret, err := s.secrets.Get(ctx, s.name, metav1.GetOptions{})
	if err == nil {
		stored, err = decode(contents(secret))
	}
	if err != nil {
		return nil, stored, fmt.Errorf("read Secret %s: %w", s.path, err)
	}
	return secret, stored, nil
}

// readOwned returns the current Secret if it still belongs to this process.
func (s *Store) readOwned(ctx context.Context) (*unstructured.Unstructured, error) {
	secret, stored, err := s.read(ctx)
	if err == nil && stored.Session != s.session.String() {
		return nil, ErrSuperseded
	}
	return secret, err
}

// write stores next, provided that the Secret has not changed since s.secret.
func (s *Store) write(ctx context.Context, next State) error {
	data, err := next.encode()
	if err != nil {
		return fmt.Errorf("encode agent state: %w", err)
	}
	if !bytes.Equal(data, contents(s.secret)) {
		secret := s.secret.DeepCopy()
		entries, _ := secret.Object["data"].(map[string]any)
		if entries == nil {
			entries = map[string]any{}
		}
		entries[dataKey] = base64.StdEncoding.EncodeToString(data)
		secret.Object["data"] = entries
		if secret, err = s.secrets.Update(ctx, secret, metav1.UpdateOptions{}); err != nil {
			return fmt.Errorf("write Secret %s: %w", s.path, err)
		}
		s.secret = secret
	}
	s.state = next
	return nil
}

// contents returns the encoded state, which is empty if there is none.
func contents(secret *unstructured.Unstructured) []byte {
	text, _, _ := unstructured.NestedString(secret.Object, "data", dataKey)
	data, _ := base64.StdEncoding.DecodeString(text) // the API server has validated it
	return data
}
