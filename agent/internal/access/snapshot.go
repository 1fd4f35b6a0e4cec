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

// snapshotFile is world-readable so that sshd can look up keys while the agent
// is not running.
const snapshotFile = "access.json"

// snapshot is the server's latest signed list of the SSH keys that are authorized
// on this node (the access document), together with the data needed to verify it.
type snapshot struct {
	NodeID   string       `json:"node_id"`
	Keys     seal.Keys    `json:"signing_keys"`
	Envelope api.Envelope `json:"envelope"`
	Anchor   timeAnchor   `json:"anchor"` // used to estimate the current server time

	document api.AccessDocument
}

// verify checks the signature and decodes the document. It drops invalid keys,
// which could otherwise inject content into authorized_keys output.
func (s *snapshot) verify() error {
	if err := seal.Verify(s.Envelope, seal.TagAccess, s.NodeID, s.Keys); err != nil {
		return err
	}
	if err := api.Unmarshal([]byte(s.Envelope.Data), &s.document); err != nil {
		return api.Errorf(api.Invalid, "invalid access document: %v", err)
	}
	s.document.Keys = slices.DeleteFunc(s.document.Keys, func(k api.AccessKey) bool { return k.Validate() != nil })
	return nil
}

func (s *snapshot) cursor() string { return strconv.FormatInt(s.document.Cursor, 10) }

// lookup returns the unexpired keys that match req, and the first of them.
func (s *snapshot) lookup(req Request, localTime time.Time) (res Response, first *api.AccessKey) {
	now := s.Anchor.estimateServerTime(localTime)
	if until := s.document.ValidUntil; !now.Before(until) {
		reason := fmt.Sprintf("the access list expired at %s and has not been refreshed from the server",
			until.Format(time.RFC3339))
		return Response{DenyReason: reason}, nil
	}
	for _, k := range s.document.Keys {
		if k.User != req.User || !now.Before(k.ExpiresAt) || !req.matches(k.Key) {
			continue
		}
		if first == nil {
			first = &k
		}
		res.Lines = append(res.Lines, authorizedKeysLine(k))
	}
	return res, first
}

// matches reports whether the request's key filter accepts key.
func (req Request) matches(key string) bool {
	_, encoded, _ := strings.Cut(key, " ")
	sum := sha256.Sum256(api.KeyBlob(key))
	return req.Key == "" || req.Key == encoded || req.Key == "SHA256:"+base64.RawStdEncoding.EncodeToString(sum[:])
}

// authorizedKeysLine formats k for sshd. It omits the expiry time, which has
// already been checked against the server's clock.
func authorizedKeysLine(k api.AccessKey) string {
	var options []string
	for _, option := range k.Options {
		if name, value, ok := strings.Cut(option, "="); ok {
			option = name + `="` + strings.ReplaceAll(value, `"`, `\"`) + `"`
		}
		options = append(options, option)
	}
	return strings.TrimSpace(strings.Join(options, ",") + " " + k.Key)
}

// readSnapshot reads the snapshot without verifying it.
func readSnapshot(dir localapi.PublicDir) (*snapshot, error) {
	data, err := dir.Read(snapshotFile)
	if err != nil {
		return nil, err
	}
	s := new(snapshot)
	if err := json.Unmarshal(data, s); err != nil {
		return nil, fmt.Errorf("corrupt access list: %w", err)
	}
	if s.Anchor.LocalTime.IsZero() { // without an anchor, grants would never expire
		return nil, errors.New("the access list has no timestamp; start the agent to refresh it")
	}
	return s, nil
}

// LookupOffline is like [Service.Lookup] but reads the snapshot on disk. It is
// used when the agent is not running.
func LookupOffline(dir localapi.PublicDir, req Request, localTime time.Time) Response {
	s, err := readSnapshot(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return Response{DenyReason: "no access list found on this machine"}
	}
	if err == nil {
		err = s.verify()
	}
	if err != nil {
		return Response{DenyReason: err.Error()}
	}
	res, _ := s.lookup(req, localTime)
	return res
}

// RemoveCachedGrants deletes the on-disk copy of the SSH grants, so that lookups
// made while the agent is not running deny all logins.
// Call it when the machine leaves, is revoked, or joins as a new node.
func RemoveCachedGrants(dir localapi.PublicDir) error {
	if err := dir.Remove(snapshotFile); err != nil {
		return fmt.Errorf("remove access list: %w", err)
	}
	return nil
}
