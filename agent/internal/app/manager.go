// Package app reconciles the instances on this node with their desired state.
//
// A command changes an app's desired state and waits for it to converge. Between
// commands, a worker per app runs the same loop to finish interrupted operations
// and repair drift, with or without the server. The plan package decides which
// steps to take. See PROTOCOL.md, "Command kinds" and "Reports".
//
// An instance is a container or process. A slot ([desired.Slot]) is the desired
// state of one replica of a service. Instances are unmanaged if the agent has no
// desired state for their app.
package app

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/desired"
	"github.com/beckon-fleet/beckon/agent/internal/docker"
	"github.com/beckon-fleet/beckon/agent/internal/file"
	"github.com/beckon-fleet/beckon/agent/internal/loop"
	"github.com/beckon-fleet/beckon/agent/internal/mount"
	"github.com/beckon-fleet/beckon/agent/internal/redact"
	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/durable"
)

// Config holds the dependencies of a [Manager]. All fields are required.
type Config struct {
	Store    *desired.Store
	Runtimes map[api.Runtime]workload.Runtime
	Images   ImageStore
	Files    *file.Cache
	Mounts   *mount.Store
	Ingress  Ingress
	Events   EventRecorder
	Commands CommandQueue
	Changed  loop.Signal // notified when the result of Observe may have changed

	HashKey string // the HMAC key for configuration hashes
	// DockerMarker is the path of a file that exists once the node has had a
	// container. Until then, an unavailable Docker engine is treated as having no
	// containers instead of as an error.
	DockerMarker string

	ReconcileInterval time.Duration // between checks of each app
	ScanInterval      time.Duration // between scans for volumes and unmanaged instances
	Clock             func() time.Time
	Log               *slog.Logger
}

// ImageStore provides container images. [docker.Driver] implements it.
type ImageStore interface {
	EnsureImage(context.Context, docker.ImageRequest) (docker.Image, error)
	// RemoveImage releases an image, and deletes it only if the agent pulled it.
	RemoveImage(ctx context.Context, id string) error
	// EvictImage is like RemoveImage, but does nothing unless the image can be pulled
	// again.
	EvictImage(ctx context.Context, id string) error
}

// EventRecorder queues an event for the server.
type EventRecorder interface {
	Record(kind, message string)
}

// CommandQueue reports whether a lane (the command queue of one app) has a
// queued or running command.
type CommandQueue interface {
	Busy(lane string) bool
}

// Manager runs the apps of a node. Callers must serialize the commands for one
// app. Different apps never wait for each other.
type Manager struct {
	cfg         Config
	scanners    map[api.Runtime]*runtimeScanner
	workerAdded loop.Signal
	pruneWanted loop.Signal

	// generation is incremented whenever an operation finishes. If it has changed since
	// a scan began, the result of that scan may be out of date.
	generation atomic.Int64
	deploying  atomic.Int64 // deploys in progress, whose images must not be pruned
	portsMu    sync.Mutex   // held from choosing ports until they are stored

	mu      sync.Mutex
	workers map[string]*worker // by app name

	lastUsage map[string]usageSample // by instance ID; owned by Usage
}

// New returns a Manager for the stored apps. The runtimes need not be available.
func New(cfg Config, stored desired.Contents) *Manager {
	m := &Manager{
		cfg: cfg, scanners: map[api.Runtime]*runtimeScanner{}, workers: map[string]*worker{},
		workerAdded: loop.NewSignal(), pruneWanted: loop.NewSignal(),
	}
	for name := range cfg.Runtimes {
		m.scanners[name] = newRuntimeScanner(m, name)
	}
	for name, state := range stored.Apps {
		m.workers[name] = newWorker(m, name, state)
	}
	if stored.Lost != nil {
		const message = "app state was lost; instances are left running but not repaired until the next deploy"
		cfg.Log.Error(message, "err", stored.Lost)
		cfg.Events.Record("app_state_lost", message+": "+stored.Lost.Error())
	}
	return m
}

// Run reconciles apps until ctx is done. Instances keep running afterward.
func (m *Manager) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, scanner := range m.scanners {
		wg.Go(func() { scanner.run(ctx) })
		wg.Go(func() { scanner.measureVolumes(ctx) })
	}
	wg.Go(func() { m.pruneImages(ctx) })
	started := map[*worker]bool{}
	for done := false; !done; m.workerAdded.Wait(ctx, forever) {
		done = ctx.Err() != nil // a worker added during shutdown must still stop its probes
		for _, w := range m.allWorkers() {
			if !started[w] {
				started[w] = true
				wg.Go(func() { w.run(ctx) })
			}
		}
	}
	return nil
}

// forever is the timeout for loops that only need to run when signaled.
const forever = 365 * 24 * time.Hour

// worker returns the worker of an app, creating it if necessary.
func (m *Manager) worker(app string) *worker {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.workers[app] == nil {
		m.workers[app] = newWorker(m, app, desired.App{})
		m.workerAdded.Notify()
	}
	return m.workers[app]
}

func (m *Manager) allWorkers() map[string]*worker {
	m.mu.Lock()
	defer m.mu.Unlock()
	return maps.Clone(m.workers)
}

// Masker returns the masker for an app's secrets. It may be nil.
func (m *Manager) Masker(app string) *redact.Masker { return m.worker(app).masker.Load() }

// Instances returns the instances of an app, managed or not, oldest first.
func (m *Manager) Instances(ctx context.Context, app string) ([]workload.Instance, error) {
	instances, err := m.worker(app).list(ctx, "")
	slices.SortFunc(instances, func(a, b workload.Instance) int {
		return cmp.Or(cmp.Compare(a.Revision, b.Revision), compareInstances(a, b))
	})
	return instances, err
}

func compareInstances(a, b workload.Instance) int {
	return cmp.Or(cmp.Compare(a.Service, b.Service), cmp.Compare(a.Replica, b.Replica), cmp.Compare(a.ID, b.ID))
}

// ignoreUnusedDocker returns nil if err only means that this node does not use
// Docker, and otherwise err.
func (m *Manager) ignoreUnusedDocker(err error) error {
	if errors.Is(err, docker.Absent) || errors.Is(err, docker.Forbidden) || errors.Is(err, docker.TooOld) {
		if _, statErr := os.Stat(m.cfg.DockerMarker); errors.Is(statErr, fs.ErrNotExist) {
			return nil
		}
	}
	return err
}

func (m *Manager) markDockerUsed() error {
	if _, err := os.Stat(m.cfg.DockerMarker); err == nil {
		return nil
	}
	return durable.Write(m.cfg.DockerMarker, nil, 0o600)
}

// pruneImages releases unused images whenever signaled.
func (m *Manager) pruneImages(ctx context.Context) {
	for ; ctx.Err() == nil; m.pruneWanted.Wait(ctx, forever) {
		for _, id := range m.cfg.Store.UnusedImages() {
			if m.deploying.Load() > 0 || m.imageInUse(id) {
				continue
			}
			err := m.cfg.Images.RemoveImage(ctx, id)
			if err == nil {
				err = m.cfg.Store.MarkPruned(id)
			}
			if err != nil && ctx.Err() == nil {
				m.cfg.Log.Warn("failed to prune image", "image", id, "err", err)
			}
		}
	}
}

// ensureImage finds or pulls an image. If the disk is full, it deletes
// the images of older revisions and tries again. A rollback to one of those
// revisions then pulls its images again.
func (m *Manager) ensureImage(ctx context.Context, req docker.ImageRequest) (docker.Image, error) {
	image, err := m.cfg.Images.EnsureImage(ctx, req)
	if !errors.Is(err, docker.DiskFull) {
		return image, err
	}
	ids := slices.DeleteFunc(m.cfg.Store.EvictableImages(), m.imageInUse)
	if len(ids) == 0 {
		return image, err
	}
	m.cfg.Log.Warn("not enough disk space for a pull; deleting the images of older revisions", "image", req.Reference)
	for _, id := range ids {
		if err := m.cfg.Images.EvictImage(ctx, id); err != nil && ctx.Err() == nil {
			m.cfg.Log.Warn("failed to prune image", "image", id, "err", err)
		}
	}
	return m.cfg.Images.EnsureImage(ctx, req)
}

// imageInUse reports whether a current or pending revision uses an image. Failed
// deploys can push the current revision out of the image history.
func (m *Manager) imageInUse(id string) bool {
	for _, w := range m.allWorkers() {
		for _, rev := range w.state().Revisions() {
			for _, image := range rev.Images {
				if image.ID == id {
					return true
				}
			}
		}
	}
	return false
}
