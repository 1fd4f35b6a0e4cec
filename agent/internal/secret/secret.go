// Package secret hands the secret sets of this node to its programs, and remembers
// who has read them (PROTOCOL.md section 7).
package secret

import (
	"context"
	"errors"
	"fmt"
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
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
)

// ReadEndpoint is how a program of this machine asks its agent for secret sets: it gets all
// of them or none.
var ReadEndpoint = api.Endpoint[ReadRequest, api.SecretSets]{Method: http.MethodPost, Path: "/secrets"}

// ReadRequest names the sets, and the program that they are for.
type ReadRequest struct {
	Sets    []string `json:"sets"`
	Command string   `json:"command"` // its name alone
}

// most is how many sets there may be in one request.
const most = 20

// Validate names the first set that cannot be one.
func (r ReadRequest) Validate() error {
	if len(r.Sets) > most {
		return api.Errorf(api.Invalid, "there are %d secret sets, and %d is the most for one program", len(r.Sets), most)
	}
	for i, name := range r.Sets {
		if !api.ValidName(name) {
			return api.Errorf(api.Invalid, "%q is no name of a secret set: that is 1 to 40 lower-case letters, digits and -", name)
		}
		if slices.Contains(r.Sets[:i], name) {
			return api.Errorf(api.Invalid, "the secret set %s is asked for twice", name)
		}
	}
	return nil
}

// Reads are noted in two boxes of the journal, so that a user who is refused again and
// again cannot push out who was not.
const (
	granted = "secret-reads"
	refused = "secret-refusals"
)

// Service answers for the sets that are in the state folder.
type Service struct {
	Node    string
	Folder  *state.Dir
	Journal *journal.Journal
	Clock   func() time.Time // the server's time, as well as it is known
	Noted   func()           // there is a read to tell

	giving sync.Mutex
}

// Read gives a user what he may have: root and the agent's own user any set, another
// one those that are for him. Nothing is given that could not be noted. It is one at a
// time: any user may ask, and each time all sets are read and the journal is written.
func (s *Service) Read(ctx context.Context, req ReadRequest) (res api.SecretSets, err error) {
	s.giving.Lock()
	defer s.giving.Unlock()
	there, err := s.Folder.Secrets(s.Node)
	if err != nil {
		return res, api.Errorf(api.Unavailable, "the secret sets of this node cannot be read; its agent gets them anew within 10 minutes, or at its next start").WithCause(err)
	}
	if there.Seq == 0 {
		return res, api.Errorf(api.Unavailable, "this node was not given its secret sets yet: its agent has not reached the server since it joined")
	}
	defer s.Noted()
	by := localapi.CallerUID(ctx)
	for _, name := range req.Sets {
		set, no := pick(there.Sets, name, by)
		if no != nil {
			err = errors.Join(err, no, s.note(refused, api.SecretRead{Set: name, Denied: true}, by, req.Command))
		}
		res.Sets = append(res.Sets, set)
	}
	if err != nil {
		return api.SecretSets{}, err
	}
	for _, set := range res.Sets {
		if err := s.note(granted, api.SecretRead{Set: set.Name, Version: set.Version}, by, req.Command); err != nil {
			return api.SecretSets{}, err
		}
	}
	return res, nil
}

// pick is the set of that name, if the user may have it.
func pick(from []api.SecretSet, name string, by int) (api.SecretSet, error) {
	at := slices.IndexFunc(from, func(set api.SecretSet) bool { return set.Name == name })
	if at < 0 {
		return api.SecretSet{}, api.Errorf(api.NotFound, "this node has no secret set %s; `beckon secret show %[1]s` says which nodes have it", name)
	}
	if by == 0 || by == os.Geteuid() || isFor(from[at].AsUser, by) {
		return from[at], nil
	}
	whose := "root alone"
	if from[at].AsUser != "" {
		whose = "root and " + from[at].AsUser
	}
	return api.SecretSet{}, api.Errorf(api.NotOwner, "the secret set %s is for %s, and not for %s", name, whose, called(by))
}

// isFor reports whether a user is the one that a set names, by name or by number.
func isFor(name string, id int) bool {
	if known, err := user.Lookup(name); err == nil {
		name = known.Uid
	}
	return name == strconv.Itoa(id)
}

func called(id int) string {
	if known, err := user.LookupId(strconv.Itoa(id)); err == nil {
		return known.Username
	}
	return strconv.Itoa(id)
}

func (s *Service) note(box string, read api.SecretRead, by int, command string) error {
	read.User, read.Command, read.At = api.Truncate(called(by), 255), api.Truncate(strings.ToValidUTF8(command, ""), 255), s.Clock().UTC()
	err := s.Journal.Enqueue(box, api.MaxSecretReads, func(id string) any {
		read.ID = id
		return read
	})
	if err != nil {
		return fmt.Errorf("note who reads a secret set: %w", err)
	}
	return nil
}

// Tell tells of all reads that were not told yet, the oldest first.
func (s *Service) Tell(tell func([]api.SecretRead) error) error {
	for _, box := range []string{granted, refused} {
		if err := journal.Flush(s.Journal, box, api.MaxSecretReads, tell); err != nil {
			return err
		}
	}
	return nil
}
