package access

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/localapi"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

// copyName is a file that every user of the machine may read: by it sshd gets an
// answer though the agent does not run.
const copyName = "access.json"

// snapshot is what the server said last of who may log in, with all that it
// takes to verify that.
type snapshot struct {
	NodeID   string       `json:"node_id"`
	Keys     seal.Keys    `json:"signing_keys"`
	Envelope api.Envelope `json:"envelope"`
	Noted    moment       `json:"noted"` // when it was signed

	document api.AccessDocument
}

// verify reads the document. Nothing of one that is no server's counts, nor a
// key that would be more in a line for sshd than a key.
func (s *snapshot) verify() error {
	if err := seal.Verify(s.Envelope, seal.TagAccess, s.NodeID, s.Keys); err != nil {
		return err
	}
	if err := api.Unmarshal([]byte(s.Envelope.Data), &s.document); err != nil {
		return api.Errorf(api.Invalid, "who may log in cannot be read: %v", err)
	}
	s.document.Keys = slices.DeleteFunc(s.document.Keys, func(k api.AccessKey) bool { return k.Validate() != nil })
	return nil
}

func (s *snapshot) cursor() string { return strconv.FormatInt(s.document.Cursor, 10) }

// answer says which keys may log in, and the first of them.
func (s *snapshot) answer(q Request, clock time.Time) (a Response, first *api.AccessKey) {
	now := s.Noted.now(clock)
	if until := s.document.ValidUntil; !now.Before(until) {
		return Response{DenyReason: fmt.Sprintf("what this node knows of who may log in was good until %s, and nothing newer has come from its server",
			until.Format(time.RFC3339))}, nil
	}
	for _, k := range s.document.Keys {
		if k.User != q.User || !now.Before(k.ExpiresAt) || !q.means(k.Key) {
			continue
		}
		if first == nil {
			first = &k
		}
		a.Lines = append(a.Lines, line(k))
	}
	return a, first
}

// means reports whether a question is about a key.
func (q Request) means(key string) bool {
	_, encoded, _ := strings.Cut(key, " ")
	sum := sha256.Sum256(api.KeyBlob(key))
	return q.Key == "" || q.Key == encoded || q.Key == "SHA256:"+base64.RawStdEncoding.EncodeToString(sum[:])
}

// line is a key as sshd reads it. When it expires is left out: that was judged by a
// better clock than sshd's.
func line(k api.AccessKey) string {
	var options []string
	for _, option := range k.Options {
		if name, value, has := strings.Cut(option, "="); has {
			option = name + `="` + strings.ReplaceAll(value, `"`, `\"`) + `"`
		}
		options = append(options, option)
	}
	return strings.TrimSpace(strings.Join(options, ",") + " " + k.Key)
}

// read reads the copy, and verifies nothing.
func read(from localapi.PublicDir) (*snapshot, error) {
	text, err := from.Read(copyName)
	if err != nil {
		return nil, err
	}
	s := new(snapshot)
	if err := json.Unmarshal(text, s); err != nil {
		return nil, fmt.Errorf("the copy of who may log in is damaged: %w", err)
	}
	return s, nil
}

// LookupOffline answers from the copy that an agent has left.
func LookupOffline(from localapi.PublicDir, q Request, clock time.Time) Response {
	s, err := read(from)
	if errors.Is(err, fs.ErrNotExist) {
		return Response{DenyReason: "this machine is no node whose agent knows who may log in"}
	}
	if err == nil {
		err = s.verify()
	}
	if err != nil {
		return Response{DenyReason: err.Error()}
	}
	a, _ := s.answer(q, clock)
	return a
}

// RemoveSnapshot is for a machine that is no node any more, or another one: nobody is let in.
func RemoveSnapshot(from localapi.PublicDir) error {
	if err := from.Remove(copyName); err != nil {
		return fmt.Errorf("forget who may log in: %w", err)
	}
	return nil
}
