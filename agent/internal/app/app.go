// Package app deploys, restarts, stops and removes app instances on this node
// and reports their state. It never touches containers or processes that it did
// not create.
//
// See PROTOCOL.md, "Command kinds" and "Reports".
package app

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/docker"
	"github.com/beckon-fleet/beckon/agent/internal/process"
	"github.com/beckon-fleet/beckon/api"
)

// Config holds the dependencies of a [Service].
type Config struct {
	Node       string           // ID of this node; other nodes' instances are ignored
	Docker     *docker.Driver   // runs images
	MarkerFile string           // optional file that records that a container was ever created
	Process    *process.Driver  // runs archives
	Source     Source           // downloads archives
	Commands   CommandQueue     // optional
	Clock      func() time.Time // default: time.Now
	Log        *slog.Logger     // default: discard
}

// CommandQueue reports whether a lane has a queued or running command.
type CommandQueue interface {
	Busy(lane string) bool
}

// Source downloads archives.
type Source interface {
	// Open returns the contents of a file starting at a byte offset. An
	// [api.Error] with [api.ActionGiveUp] is permanent. After any other error
	// or an interrupted read, the caller calls Open again to resume. The caller
	// verifies the data against the digest in the signed command.
	Open(ctx context.Context, id string, offset int64) (io.ReadCloser, error)
}

// Service executes app commands. Callers must serialize the commands for one
// app. Commands for different apps may run concurrently.
type Service struct {
	node     string
	docker   runtime
	process  runtime
	programs *process.Driver
	commands CommandQueue
	clock    func() time.Time
	log      *slog.Logger

	mu    sync.Mutex
	busy  map[string]int // app ids, and how many commands are at each
	vexed string         // why instances were not started again, the last time

	running []instance      // that ran when Observe last looked; nil before
	used    map[string]used // by each when Usage last looked; of that alone
}

// New returns a Service. Docker need not be available: operations that require
// it return an error that explains why it is not.
func New(cfg Config) *Service {
	s := &Service{
		node: cfg.Node, docker: containers{cfg.Docker, cfg.Node, cfg.MarkerFile},
		process: programs{cfg.Process, cfg.Source, cfg.Node}, programs: cfg.Process,
		commands: cfg.Commands, clock: cfg.Clock, log: cfg.Log, busy: map[string]int{},
	}
	if s.clock == nil {
		s.clock = time.Now
	}
	if s.log == nil {
		s.log = slog.New(slog.DiscardHandler)
	}
	return s
}

// runtimes are what runs instances; the process first, as it never hangs.
func (s *Service) runtimes() []runtime { return []runtime{s.process, s.docker} }

// runtime is the one of a name.
func (s *Service) runtime(name api.Runtime) runtime {
	if name == api.RuntimeProcess {
		return s.process
	}
	return s.docker
}

// Runtimes returns the version of each available runtime and the health of
// every runtime, both keyed by runtime name.
func (s *Service) Runtimes(ctx context.Context) (versions map[string]string, health map[string]api.RuntimeHealth) {
	versions, health = map[string]string{}, map[string]api.RuntimeHealth{}
	for _, r := range s.runtimes() {
		name := string(r.name())
		version, err := r.version(ctx)
		if err == nil {
			versions[name], health[name] = version, api.RuntimeHealth{Available: true}
			continue
		}
		reason := docker.Refused
		if known, ok := errors.AsType[*docker.Error](err); ok {
			reason = known.Reason
		}
		health[name] = api.RuntimeHealth{Reason: string(reason), Message: api.Truncate(err.Error(), api.MaxMessage)}
	}
	return versions, health
}

// RecoverProcesses restarts process instances that should be running but have
// lost their supervisor, for example after a reboot. Docker does the same for
// containers. Call it at startup and every few seconds.
func (s *Service) RecoverProcesses() {
	started, err := s.programs.Recover()
	if len(started) > 0 {
		s.log.Warn("restarted instances that had lost their supervisor", "instances", started)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	words := ""
	if err != nil {
		words = err.Error()
	}
	if words != s.vexed && words != "" {
		s.log.Error("failed to restart instances; will retry", "err", err)
	}
	s.vexed = words
}

// aside is how long a runtime may take whose answer is not needed.
const aside = 5 * time.Second

// instances are those of an app in all runtimes, newest first. Where it is
// plain that the app's are processes, an engine that does not answer is no
// reason to fail.
func (s *Service) instances(ctx context.Context, app string, asked api.Runtime) ([]instance, error) {
	all, err := s.process.instances(ctx, app)
	if err != nil {
		return nil, err
	}
	needed := asked != api.RuntimeProcess && len(all) == 0
	asking, cancel := ctx, context.CancelFunc(func() {})
	if !needed {
		asking, cancel = context.WithTimeout(ctx, aside)
	}
	defer cancel()
	more, err := s.docker.instances(asking, app)
	switch {
	case err != nil && needed:
		return nil, err
	case errors.Is(err, docker.Absent):
	case err != nil:
		s.log.Warn("failed to check whether the app also has containers", "app", app, "error", err)
	}
	all = append(all, more...)
	newestFirst(all)
	return all, ctx.Err()
}

// work marks an app as changing until the returned function is called.
func (s *Service) work(app string) (done func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.busy[app]++
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.busy[app]--; s.busy[app] == 0 {
			delete(s.busy, app)
		}
	}
}

// changing are the apps that a command is at.
func (s *Service) changing() map[string]int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.busy)
}
