// Package secret serves the node's secret sets to local processes and reports
// each read to the server. See PROTOCOL.md, "Secrets".
package secret

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"os/user"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/journal"
	"github.com/beckon-fleet/beckon/agent/internal/localapi"
	"github.com/beckon-fleet/beckon/agent/internal/loop"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
)

// ReadEndpoint is the local API endpoint that returns secret sets. The caller
// receives all requested sets or none.
var ReadEndpoint = api.Endpoint[ReadRequest, api.SecretSets]{Method: http.MethodPost, Path: "/secrets"}

// ReadRequest names the secret sets and the command that will use them.
type ReadRequest struct {
	Sets    []string `json:"sets"`
	Command string   `json:"command"` // base name, without arguments
}

// maxSets is the maximum number of sets in one request.
const maxSets = 20

// Validate returns [api.Invalid] if there are too many sets or a name is
// invalid or repeated.
func (r ReadRequest) Validate() error {
	if len(r.Sets) > maxSets {
		return api.Errorf(api.Invalid, "too many secret sets: %d (maximum %d)", len(r.Sets), maxSets)
	}
	for i, name := range r.Sets {
		if !api.ValidName(name) {
			return api.Errorf(api.Invalid,
				"invalid secret set name %q: use 1 to 40 lowercase letters, digits and hyphens", name)
		}
		if slices.Contains(r.Sets[:i], name) {
			return api.Errorf(api.Invalid, "secret set %s is requested twice", name)
		}
	}
	return nil
}

// Allowed and denied reads use separate outboxes (upload queues on disk), so that
// a flood of denials cannot evict the record of a successful read.
const (
	readsOutbox   = "secret-reads"
	denialsOutbox = "secret-denials"
)

// Config holds the dependencies of a Service.
type Config struct {
	NodeID  string
	Dir     *state.Dir
	Journal *journal.Journal
	Clock   func() time.Time // best estimate of the server's time
	Log     *slog.Logger
}

// Service serves the secret sets stored in the state directory.
type Service struct {
	cfg          Config
	readRecorded loop.Signal // notified when a read is journaled
	mu           sync.Mutex  // serializes Read
}

// New returns a Service.
func New(cfg Config) *Service { return &Service{cfg: cfg, readRecorded: loop.NewSignal()} }

// Read implements [ReadEndpoint]. Root and the agent's user may read any set;
// other users may read only sets assigned to them. Nothing is returned unless
// the read was journaled. Requests are serialized because any user can make
// them and each one reads all sets and writes to the journal.
func (s *Service) Read(ctx context.Context, req ReadRequest) (res api.SecretSets, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	stored, err := s.cfg.Dir.Secrets(s.cfg.NodeID)
	if err != nil {
		return res, api.Errorf(api.Unavailable, "cannot read the node's secret sets; "+
			"the agent refetches them within 10 minutes or on restart").WithCause(err)
	}
	if stored.Seq == 0 {
		return res, api.Errorf(api.Unavailable,
			"secret sets are not available yet: the agent has not reached the server since joining")
	}
	defer s.readRecorded.Notify()
	uid := localapi.CallerUID(ctx)
	for _, name := range req.Sets {
		set, denied := findSet(stored.Sets, name, uid)
		if denied != nil {
			read := api.SecretRead{Set: name, Denied: true}
			err = errors.Join(err, denied, s.recordRead(denialsOutbox, read, uid, req.Command))
		}
		res.Sets = append(res.Sets, set)
	}
	if err != nil {
		return api.SecretSets{}, err
	}
	for _, set := range res.Sets {
		read := api.SecretRead{Set: set.Name, Version: set.Version}
		if err := s.recordRead(readsOutbox, read, uid, req.Command); err != nil {
			return api.SecretSets{}, err
		}
	}
	return res, nil
}

// findSet returns the named set if the user is allowed to read it.
func findSet(sets []api.SecretSet, name string, uid int) (api.SecretSet, error) {
	i := slices.IndexFunc(sets, func(set api.SecretSet) bool { return set.Name == name })
	if i < 0 {
		return api.SecretSet{}, api.Errorf(api.NotFound,
			"this node has no secret set %s; `beckon secret show %[1]s` lists the nodes that do", name)
	}
	if uid == 0 || uid == os.Geteuid() || isUser(sets[i].AsUser, uid) {
		return sets[i], nil
	}
	allowed := "root"
	if sets[i].AsUser != "" {
		allowed = "root and " + sets[i].AsUser
	}
	return api.SecretSet{}, api.Errorf(api.NotOwner,
		"secret set %s is restricted to %s; access denied for %s", name, allowed, userName(uid))
}

// isUser reports whether name, a user name or numeric ID, refers to uid.
func isUser(name string, uid int) bool {
	if u, err := user.Lookup(name); err == nil {
		name = u.Uid
	}
	return name == strconv.Itoa(uid)
}

func userName(uid int) string {
	if u, err := user.LookupId(strconv.Itoa(uid)); err == nil {
		return u.Username
	}
	return strconv.Itoa(uid)
}

func (s *Service) recordRead(outbox string, read api.SecretRead, uid int, command string) error {
	read.User = api.Truncate(userName(uid), 255)
	read.Command = api.Truncate(strings.ToValidUTF8(command, ""), 255)
	read.At = s.cfg.Clock().UTC()
	err := s.cfg.Journal.Enqueue(outbox, api.MaxSecretReads, func(id string) any {
		read.ID = id
		return read
	})
	if err != nil {
		return fmt.Errorf("record secret read: %w", err)
	}
	return nil
}

// Flush passes the unreported reads to send, oldest first, and deletes them if
// it succeeds.
func (s *Service) Flush(send func([]api.SecretRead) error) error {
	for _, outbox := range []string{readsOutbox, denialsOutbox} {
		if err := journal.Flush(s.cfg.Journal, outbox, api.MaxSecretReads, send); err != nil {
			return err
		}
	}
	return nil
}
