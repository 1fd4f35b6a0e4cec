package build

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/beckon-fleet/beckon/agent/internal/cgroup"
	"github.com/beckon-fleet/beckon/agent/internal/retry"
)

// killTimeout is how long the engine may take to kill the processes of a canceled
// build.
const killTimeout = 10 * time.Second

// memoryLimits manages the cgroups of running builds.
//
// The cgroup's name is part of BuildKit's cache key, so all builds of an app use the
// same cgroup. Its limit is the sum of the limits of those builds.
type memoryLimits struct {
	prefix string // of every cgroup's name

	mu     sync.Mutex
	groups map[string]*appGroup // by name
}

type appGroup struct {
	*cgroup.Group
	bytes int64
}

// memoryLimit is one build's share of its app's cgroup.
type memoryLimit struct {
	limits    *memoryLimits
	group     *appGroup
	name      string
	bytes     int64
	oomBefore uint64
}

func newMemoryLimits(namespace string) *memoryLimits {
	return &memoryLimits{prefix: namespace + "_build_", groups: map[string]*appGroup{}}
}

// acquire adds bytes to the limit of an app's cgroup, creating it if necessary.
func (m *memoryLimits) acquire(app string, bytes int64) (*memoryLimit, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	name := m.prefix + app
	g := m.groups[name]
	if g == nil {
		group, err := cgroup.Create(cgroup.Root, name)
		if err != nil {
			return nil, err
		}
		g = &appGroup{Group: group}
	}
	if err := g.SetLimit(g.bytes + bytes); err != nil {
		if g.bytes == 0 {
			err = errors.Join(err, g.Close(), cgroup.Remove(cgroup.Root, name))
		}
		return nil, err
	}
	g.bytes += bytes
	m.groups[name] = g
	return &memoryLimit{limits: m, group: g, name: name, bytes: bytes, oomBefore: g.OOMCount()}, nil
}

// removeAll removes the cgroups that a crash left behind. No build may be running.
func (m *memoryLimits) removeAll() error { return cgroup.Remove(cgroup.Root, m.prefix+"*") }

// exceeded reports whether a process was killed for exceeding the limit.
func (l *memoryLimit) exceeded() bool {
	l.limits.mu.Lock()
	defer l.limits.mu.Unlock()
	return l.group.OOMCount() > l.oomBefore
}

// applied reports whether the engine has started a process in the cgroup. That does
// not happen if, for example, the agent has its own cgroup namespace.
func (l *memoryLimit) applied() bool { return l.group.Used() }

// release undoes acquire. The last build of an app removes the cgroup, waiting
// until its processes have exited or ctx is done.
func (l *memoryLimit) release(ctx context.Context) error {
	l.limits.mu.Lock()
	defer l.limits.mu.Unlock()
	if l.group.bytes -= l.bytes; l.group.bytes > 0 {
		return l.group.SetLimit(l.group.bytes)
	}
	delete(l.limits.groups, l.name)
	closeErr := l.group.Close()
	for {
		if err := cgroup.Remove(cgroup.Root, l.name); err == nil || ctx.Err() != nil {
			return errors.Join(closeErr, err)
		}
		retry.Sleep(ctx, 100*time.Millisecond)
	}
}

// limitMemory returns the build's memory limit, or nil if it has none. If the limit
// cannot be enforced, it adds a warning and returns nil. unsupported is non-nil if the
// engine cannot use the agent's cgroups.
func (t *task) limitMemory(unsupported error) (limit *memoryLimit) {
	if t.payload.MemBytes == 0 {
		return nil
	}
	err := unsupported
	if err == nil {
		limit, err = t.memory.acquire(t.payload.App, t.payload.MemBytes)
	}
	if err != nil {
		t.warnUnlimited(err)
	}
	return limit
}

func (t *task) warnUnlimited(reason error) {
	t.warnf("the build's memory limit of %s is not enforced: %v", humanize.IBytes(uint64(t.payload.MemBytes)), reason)
}

func (t *task) releaseMemory(ctx context.Context, limit *memoryLimit) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), killTimeout)
	defer cancel()
	if err := limit.release(ctx); err != nil {
		t.cfg.Log.Warn("failed to release the cgroup of a build", "task", t.payload.TaskID, "err", err)
	}
}
