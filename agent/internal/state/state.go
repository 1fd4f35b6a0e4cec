// Package state manages the agent's state directory, which holds the node's
// identity, secrets and cached configuration. Files are written atomically. A
// corrupt identity is quarantined and never replaced automatically.
package state

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/beckon-fleet/beckon/internal/durable"
)

const (
	identityPrefix  = "identity-"
	pendingJoinFile = "pending-join.json"
	revokedFile     = "revoked.json"
	cacheFile       = "cache.json"
	secretsFile     = "secrets.json"
)

// ErrCorrupt is returned when every identity file is corrupt. The agent must
// not rejoin automatically, because the node still exists on the server.
var ErrCorrupt = errors.New("node identity is corrupt")

// Dir is the agent's state directory.
type Dir struct {
	path     string
	clock    func() time.Time
	log      *slog.Logger
	readOnly bool
}

// Open creates the directory with mode 0700 if necessary. It verifies that the
// directory is writable, so that a join token is not spent on an identity that
// cannot be saved. It returns [ErrUnsupportedFormat] if a newer version has
// migrated the directory.
func Open(path string, clock func() time.Time, log *slog.Logger) (*Dir, error) {
	if err := durable.EnsurePrivateDir(path); err != nil {
		return nil, fmt.Errorf("state directory: %w", err)
	}
	if err := checkFormat(path); err != nil {
		return nil, err
	}
	return &Dir{path: path, clock: clock, log: log}, nil
}

// OpenReadOnly opens the directory for inspection while an agent may be
// running. Reads do not quarantine files or fix permissions.
func OpenReadOnly(path string, clock func() time.Time, log *slog.Logger) *Dir {
	return &Dir{path: path, clock: clock, log: log, readOnly: true}
}

// RemoveTempFiles removes partial writes left by an earlier process. No other
// process may be writing to the directory.
func (d *Dir) RemoveTempFiles() error {
	if err := durable.RemoveTempFiles(d.path); err != nil {
		return fmt.Errorf("state directory: %w", err)
	}
	return nil
}

// Path returns the path of the named file in the directory.
func (d *Dir) Path(name string) string { return filepath.Join(d.path, name) }

// Identity returns the newest valid identity, or nil if the node has not
// joined. It quarantines (renames) corrupt identity files and returns [ErrCorrupt]
// if no valid one remains.
func (d *Dir) Identity() (*Identity, error) {
	if err := checkFormat(d.path); err != nil {
		return nil, err
	}
	names, err := d.identityFiles()
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Backward(names) {
		id, err := d.readIdentity(name)
		if err == nil {
			return id, nil
		}
		if err := d.quarantine(name, err); err != nil {
			return nil, err
		}
	}
	corrupt, err := d.list(func(name string) bool {
		original, _, quarantined := strings.Cut(name, ".corrupt-")
		return generation(original) > 0 && (quarantined || d.readOnly) // read-only mode leaves corrupt files in place
	})
	if err != nil || len(corrupt) == 0 {
		return nil, err
	}
	return nil, fmt.Errorf("%w: %s; restore a valid copy under its original name, or join again with "+
		"`beckon-agent join` and a new token (created with --replaces and this node's name)",
		ErrCorrupt, d.Path(corrupt[len(corrupt)-1]))
}

// identityFiles lists the names of identity files, oldest first.
func (d *Dir) identityFiles() (names []string, err error) {
	names, err = d.list(func(name string) bool { return generation(name) > 0 })
	slices.SortStableFunc(names, func(a, b string) int { return cmp.Compare(generation(a), generation(b)) })
	return names, err
}

// generation returns the number in an identity file's name, or 0 for any other
// file, such as a backup copy.
func generation(name string) int {
	text, hasPrefix := strings.CutPrefix(name, identityPrefix)
	text, hasSuffix := strings.CutSuffix(text, ".json")
	n, err := strconv.Atoi(text)
	if !hasPrefix || !hasSuffix || err != nil {
		return 0
	}
	return max(n, 0)
}

func (d *Dir) list(match func(name string) bool) (names []string, err error) {
	entries, err := os.ReadDir(d.path) // sorted
	if err != nil {
		return nil, fmt.Errorf("read state directory: %w", err)
	}
	for _, e := range entries {
		if match(e.Name()) {
			names = append(names, e.Name())
		}
	}
	return names, nil
}

func (d *Dir) readIdentity(name string) (*Identity, error) {
	var id Identity
	if err := d.load(name, &id); err != nil {
		return nil, err
	}
	return &id, id.Validate()
}

// load decodes a private JSON file. Unless the directory is read-only, it
// rejects a file owned by another user and tightens loose permissions.
func (d *Dir) load(name string, v any) error {
	path := d.Path(name)
	info, err := os.Lstat(path)
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() {
		return fmt.Errorf("%s is not a regular file", path)
	}
	if stat, ok := info.Sys().(*syscall.Stat_t); ok && int(stat.Uid) != os.Geteuid() && !d.readOnly {
		return fmt.Errorf("%s belongs to user %d and this agent runs as %d", path, stat.Uid, os.Geteuid())
	}
	if info.Mode().Perm()&0o077 != 0 && !d.readOnly {
		d.log.Warn("file was accessible to other users; tightened to 0600",
			"path", path, "mode", info.Mode().Perm().String())
		if err := os.Chmod(path, 0o600); err != nil {
			return fmt.Errorf("tighten %s: %w", path, err)
		}
	}
	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(data, v); err != nil {
		return fmt.Errorf("read %s: %w", path, err)
	}
	return nil
}

func (d *Dir) quarantine(name string, cause error) error {
	if d.readOnly {
		d.log.Error("corrupt state file", "path", d.Path(name), "err", cause)
		return nil
	}
	moved, err := durable.Quarantine(d.Path(name), d.clock())
	if err != nil {
		return fmt.Errorf("quarantine %s: %w", d.Path(name), err)
	}
	d.log.Error("quarantined corrupt state file", "path", d.Path(name), "moved_to", moved, "err", cause)
	return nil
}

// SaveIdentity writes id to a new numbered file, called a generation. Older
// generations remain until [Dir.PruneIdentities].
func (d *Dir) SaveIdentity(id *Identity) error {
	names, err := d.identityFiles()
	if err != nil {
		return err
	}
	next := 1
	if len(names) > 0 {
		next += generation(names[len(names)-1])
	}
	return d.write(fmt.Sprintf("%s%06d.json", identityPrefix, next), id)
}

// PruneIdentities removes all but the newest generation. Call it after the
// server has accepted that generation.
func (d *Dir) PruneIdentities() error {
	names, err := d.identityFiles()
	if err != nil {
		return err
	}
	for _, name := range names[:max(len(names)-1, 0)] {
		if err := os.Remove(d.Path(name)); err != nil {
			return fmt.Errorf("remove old identity: %w", err)
		}
	}
	return nil
}

func (d *Dir) write(name string, v any) error {
	data, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return fmt.Errorf("encode %s: %w", name, err)
	}
	if err := durable.Write(d.Path(name), append(data, '\n'), 0o600); err != nil {
		return fmt.Errorf("write %s: %w", d.Path(name), err)
	}
	return nil
}

// Revocation is the marker that records that the node was revoked.
type Revocation struct {
	NodeID string    `json:"node_id"`
	Name   string    `json:"name,omitempty"`
	Server string    `json:"server,omitempty"`
	At     time.Time `json:"at"`
}

// AppliesTo reports whether the marker revokes id. A revoked agent may write
// its marker after the machine has joined again, which does not affect the new
// identity. A nil marker revokes nothing.
func (r *Revocation) AppliesTo(id *Identity) bool {
	return r != nil && (id == nil || r.NodeID == "" || r.NodeID == id.NodeID)
}

// Revoke deletes the node's keys and secrets and writes a marker. The marker
// stops a restarted agent from contacting the server and supplies the prior
// node ID to a later join. No marker is written if the machine has left the
// fleet.
func (d *Dir) Revoke(node string) error {
	if err := errors.Join(d.DeleteSecrets(), d.deleteAppSecrets()); err != nil {
		return fmt.Errorf("delete secrets: %w", err)
	}
	id, err := d.Identity()
	if err == nil && id == nil {
		return nil
	}
	marker := Revocation{NodeID: node, At: d.clock().UTC()}
	sameNode := err == nil && id.NodeID == node // the machine may have joined again
	if sameNode {
		marker.Name, marker.Server = id.Name, id.Server
	}
	if err := d.write(revokedFile, marker); err != nil || !sameNode {
		return err
	}
	if id, err := d.Identity(); err == nil && id == nil { // raced with a leave
		return d.Reset()
	}
	return d.removeIdentities()
}

// Revocation returns the revocation marker, or nil if there is none. A corrupt
// marker still counts as a revocation.
func (d *Dir) Revocation() (*Revocation, error) {
	r := new(Revocation)
	err := d.load(revokedFile, r)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		d.log.Warn("cannot read revocation marker", "path", d.Path(revokedFile), "err", err)
	}
	return r, nil
}

// Reset removes the node's state, including quarantined identities. It retains the
// command journal, whose random ID (the epoch) belongs to the machine rather than
// to the node.
func (d *Dir) Reset() error {
	return errors.Join(d.deleteAppSecrets(),
		d.removeIdentities(revokedFile, pendingJoinFile, cacheFile, secretsFile))
}

// deleteAppSecrets makes the stored revisions and encrypted downloads unreadable
// and deletes read-only mounted files, configs, secrets, uploaded TLS keys and the
// mesh key. It retains writable data.
func (d *Dir) deleteAppSecrets() error {
	names, err := fs.Glob(os.DirFS(d.path), MountsDir+"/*/content/*")
	if len(names) > 0 {
		// Replacing the hash key changes every configuration hash, so the first deploy
		// after a rejoin replaces the containers whose files are deleted here. The names
		// of the content directories are derived from the .salt file, so deleting it
		// prevents that deploy from reusing a partly deleted directory.
		err = d.replaceHashKey()
		names = slices.Insert(names, 0, MountsDir+"/.salt")
	}
	for _, name := range append(names, AppKeysDir, routesFile, peersFile, meshKeyFile) {
		err = errors.Join(err, os.RemoveAll(d.Path(name)))
	}
	return err
}

// removeIdentities removes every identity generation and the extra files.
func (d *Dir) removeIdentities(extra ...string) error {
	names, err := d.list(func(name string) bool {
		original, _, _ := strings.Cut(name, ".corrupt-")
		return generation(original) > 0
	})
	if err != nil {
		return err
	}
	for _, name := range append(names, extra...) {
		if err := os.RemoveAll(d.Path(name)); err != nil {
			return fmt.Errorf("remove identity: %w", err)
		}
	}
	return nil
}
