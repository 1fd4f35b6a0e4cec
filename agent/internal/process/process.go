// Package process runs instances as ordinary host processes, for nodes without
// Docker. It contains no deployment logic. Each instance has a supervisor: a
// copy of the agent binary in its own session, which keeps the instance running
// and records its state even while the agent is down.
//
// An instance's directory contains:
//
//	root/         the app's files
//	logs/         the app's output
//	spec.json     what to run; immutable
//	desired.json  desired state, written by the agent
//	state.json    observed state, written by the supervisor
//	lock          locked with flock for the supervisor's lifetime
package process

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"sync"
	"time"
)

// Config configures a [Driver].
type Config struct {
	// Dir contains all instances and is created on first use. If the agent is
	// root, instances run as User, so the parents of Dir should have mode o+x.
	Dir string
	// User is the account that instances run as if the agent is root. The
	// default is "nobody".
	User string
	// Supervisor is a command that calls [Supervise]; the instance directory is
	// appended to it. The default is this binary with the argument "supervise".
	Supervisor []string
	Log        *slog.Logger // nil discards logs
}

// Driver manages instances. Only one Driver may use a directory at a time.
type Driver struct {
	dir        string
	user       string
	supervisor []string
	log        *slog.Logger

	mu       sync.Mutex
	children map[int]bool        // PIDs of supervisors that this process must reap
	backoffs map[string]*backoff // by instance ID
	swept    bool
}

// New returns a Driver. It does not create any files.
func New(cfg Config) *Driver {
	if abs, err := filepath.Abs(cfg.Dir); err == nil {
		cfg.Dir = abs // supervisors have a different working directory
	}
	d := &Driver{
		dir: cfg.Dir, user: cmp.Or(cfg.User, "nobody"), supervisor: cfg.Supervisor, log: cfg.Log,
		children: map[int]bool{}, backoffs: map[string]*backoff{},
	}
	if d.log == nil {
		d.log = slog.New(slog.DiscardHandler)
	}
	return d
}

// DefaultDir returns the default [Config.Dir] for an agent's state directory.
// For root it is a sibling of the state directory, which other users cannot
// traverse. Otherwise it is a subdirectory.
func DefaultDir(state string) string {
	if os.Geteuid() == 0 {
		return filepath.Clean(state) + "-apps"
	}
	return filepath.Join(state, "apps")
}

// State is an instance's lifecycle state.
type State string

// Instance states.
const (
	Created    State = "created"    // never started
	Starting   State = "starting"   // the supervisor has not yet reported the start's outcome
	Running    State = "running"    // the process is running
	Restarting State = "restarting" // exited; the supervisor or Recover will restart it
	Exited     State = "exited"     // no processes remain
)

// RestartPolicy determines whether an instance is restarted after it exits.
type RestartPolicy string

// Restart policies.
const (
	Never     RestartPolicy = "never"
	OnFailure RestartPolicy = "on_failure" // at most five times in a row
	Always    RestartPolicy = "always"
)

// Exit describes how a process exited. As in shells, the code for a signal is
// 128 plus the signal number.
type Exit struct {
	Code int       `json:"code"`
	OOM  bool      `json:"oom,omitempty"` // killed for exceeding its memory limit
	At   time.Time `json:"at"`
}

// Process is an instance's configuration and state.
type Process struct {
	ID, App    string
	Name       string
	Labels     map[string]string // nil if the spec is corrupt
	State      State
	Restart    RestartPolicy
	Stopped    bool      // stopped by Stop, and not started since
	Lost       bool      // the supervisor died without recording a final state
	Restarts   int       // automatic restarts since Start
	PID        int       // 0 if not running
	StartedAt  time.Time // zero if never started
	Exit       *Exit     // most recent exit; nil if none or unknown
	StartError string    // why the process failed to start
	Warnings   []string  // user-facing, such as unenforced limits
	MemLimit   int64     // bytes; 0 if unlimited or possibly unenforced
}

// Runtime describes the kernel and the account that instances run as, for
// example "linux 6.1.0 as user nobody".
func (d *Driver) Runtime() (string, error) {
	account, err := d.account()
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("%s as user %s", kernel(), account.name), nil
}

// List returns the instances of an app, or of all apps if app is empty.
func (d *Driver) List(app string) (found []Process, err error) {
	d.reap()
	all, err := d.instanceDirs(app)
	if err != nil {
		return nil, fmt.Errorf("list instances: %w", err)
	}
	for _, inst := range all {
		p, err := inst.inspect()
		if errors.Is(err, fs.ErrNotExist) {
			continue // removed since it was listed
		}
		if err != nil { // still list the other instances
			d.log.Error("cannot read instance; redeploy its app and remove the directory",
				"dir", string(inst), "err", err)
			continue
		}
		found = append(found, p)
	}
	return found, nil
}

// instanceDirs returns the directories of an app, or of all apps if app is
// empty.
func (d *Driver) instanceDirs(app string) (all []instanceDir, err error) {
	apps, err := subdirNames(d.dir)
	if err != nil {
		return nil, err
	}
	for _, name := range apps {
		if app != "" && app != name {
			continue
		}
		ids, err := subdirNames(filepath.Join(d.dir, name))
		if err != nil {
			return nil, err
		}
		for _, id := range ids {
			all = append(all, instanceDir(filepath.Join(d.dir, name, id)))
		}
	}
	return all, nil
}

// subdirNames returns the subdirectories of dir with valid app or instance
// names.
func subdirNames(dir string) (all []string, err error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		if e.IsDir() && validName(e.Name()) {
			all = append(all, e.Name())
		}
	}
	return all, err
}

// Inspect returns the instance with the given ID.
func (d *Driver) Inspect(id string) (p Process, found bool, err error) {
	d.reap()
	inst, found, err := d.find(id)
	if err != nil || !found {
		return Process{}, false, err
	}
	p, err = inst.inspect()
	if errors.Is(err, fs.ErrNotExist) {
		return Process{}, false, nil
	}
	if err != nil {
		return Process{}, false, fmt.Errorf("inspect instance %s: %w", id, err)
	}
	return p, true, nil
}

// find returns the directory of an instance.
func (d *Driver) find(id string) (inst instanceDir, found bool, err error) {
	all, err := d.instanceDirs("")
	if err != nil {
		return "", false, fmt.Errorf("find instance: %w", err)
	}
	for _, inst := range all {
		if inst.id() == id {
			return inst, true, nil
		}
	}
	return "", false, nil
}

// validName reports whether name is safe to use as a single path element.
func validName(name string) bool {
	for _, c := range name {
		if !(c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '-' || c == '_') {
			return false
		}
	}
	return name != ""
}

// account is the user that instances run as.
type account struct {
	name  string
	owner *Owner // nil means the agent's user
}

// Owner identifies a local user and group.
type Owner struct {
	UID int `json:"uid"`
	GID int `json:"gid"`
}

func (d *Driver) account() (account, error) {
	if os.Geteuid() != 0 {
		if self, err := user.Current(); err == nil {
			return account{name: self.Username}, nil
		}
		return account{name: strconv.Itoa(os.Geteuid())}, nil
	}
	u, err := user.Lookup(d.user)
	if err != nil {
		return account{}, fmt.Errorf(
			"user %s is required to run apps but does not exist (fix: useradd --system %[1]s)", d.user)
	}
	uid, uidErr := strconv.Atoi(u.Uid)
	gid, gidErr := strconv.Atoi(u.Gid)
	if err := errors.Join(uidErr, gidErr); err != nil {
		return account{}, fmt.Errorf("parse UID and GID of user %s: %w", d.user, err)
	}
	return account{d.user, &Owner{uid, gid}}, nil
}
