// Package process runs app instances as ordinary host processes instead of containers,
// for nodes without Docker. It contains no deployment logic. Each instance has a
// supervisor: a copy of the agent binary in its own Unix session, which keeps the
// instance running and records its state even while the agent is down.
//
// An instance's directory contains:
//
//	root/         the app's files
//	logs/         the app's output
//	spec.json     what to run; immutable
//	desired.json  desired state, written by the agent
//	state.json    observed state, written by the supervisor
//	lock          locked with flock for the supervisor's lifetime
//
// Each app also has a data directory that outlives its instances and, if the
// agent is root, its own user ID.
package process

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
)

// Config configures a [Driver].
type Config struct {
	// Dir contains all instances and is created on first use. If the agent is
	// root, apps run as other users, so the parents of Dir need mode o+x.
	Dir string
	// Supervisor is a command that calls [Supervise]; the instance directory is
	// appended to it. The default is this binary with the argument "supervise".
	Supervisor []string
	Log        *slog.Logger // nil discards logs
}

// Driver manages instances. Only one Driver may use a directory at a time.
type Driver struct {
	dir        string
	supervisor []string
	log        *slog.Logger

	dirMu sync.Mutex // guards the directories that instances share, and user ID allocation

	mu              sync.Mutex
	children        map[int]bool        // PIDs of supervisors that this process must reap
	backoffs        map[string]*backoff // by instance ID
	tempDirsRemoved bool
}

// New returns a Driver. It does not create any files.
func New(cfg Config) *Driver {
	if abs, err := filepath.Abs(cfg.Dir); err == nil {
		cfg.Dir = abs // supervisors have a different working directory
	}
	d := &Driver{
		dir: cfg.Dir, supervisor: cfg.Supervisor, log: cfg.Log,
		children: map[int]bool{}, backoffs: map[string]*backoff{},
	}
	if d.log == nil {
		d.log = slog.New(slog.DiscardHandler)
	}
	return d
}

// DefaultDir returns the [Config.Dir] for the apps of an agent.
func DefaultDir(state string) string { return NamedDir(state, "apps") }

// NamedDir returns a [Config.Dir] for the agent with the given state directory:
// STATE/NAME, or STATE-NAME if the agent is root. A root agent runs apps as other
// users, who cannot traverse the state directory.
func NamedDir(state, name string) string {
	if os.Geteuid() == 0 {
		return filepath.Clean(state) + "-" + name
	}
	return filepath.Join(state, name)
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
	OnFailure RestartPolicy = "on_failure" // up to Spec.MaxRestarts times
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
	workload.Identity // only App is set if the spec is corrupt

	ID         string
	Ports      []api.Port
	State      State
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

// instanceDirs returns the instance directories of an app, or of all apps if app is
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

// RootDir returns the working directory that an instance has once it is created.
func (d *Driver) RootDir(app, id string) string { return filepath.Join(d.dir, app, id, rootDir) }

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
