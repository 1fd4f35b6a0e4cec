package docker

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
	"github.com/moby/moby/api/types/container"
)

// cacheTTL must be under a minute; see [instanceCache].
const cacheTTL = 45 * time.Second

// instanceCache lets List skip inspecting containers that have not changed. The
// engine's container list includes a status text such as "Up 3 hours (healthy)".
// For a container that started or exited within the last minute, that text gives
// the time in seconds. So if the text does not mention seconds and is the same as
// it was less than cacheTTL ago, the container cannot have restarted in between.
type instanceCache struct {
	mu       sync.Mutex
	entries  map[string]cacheEntry // by container ID
	warnings map[string][]string   // by container ID; the engine reports them only once
}

type cacheEntry struct {
	status   string
	expires  time.Time
	instance workload.Instance
}

func (c *instanceCache) get(summary container.Summary) (workload.Instance, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e, ok := c.entries[summary.ID]
	e.instance.Ports, e.instance.Warnings = slices.Clone(e.instance.Ports), slices.Clone(e.instance.Warnings)
	return e.instance, ok && e.status == summary.Status && slices.Contains(summary.Names, "/"+e.instance.Name)
}

// put caches an instance only if a restart or a change of health would alter its
// status text: it has been up for at least a minute, and is healthy or has no
// health check.
func (c *instanceCache) put(summary container.Summary, instance workload.Instance) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entries == nil {
		c.entries = map[string]cacheEntry{}
	}
	delete(c.entries, summary.ID)
	settled := strings.HasPrefix(summary.Status, "Up ") && !strings.Contains(summary.Status, "second")
	healthy := instance.Health == "" || instance.Health == api.Healthy && strings.HasSuffix(summary.Status, "(healthy)")
	if settled && healthy {
		c.entries[summary.ID] = cacheEntry{summary.Status, time.Now().Add(cacheTTL), instance}
	}
}

func (c *instanceCache) expire() {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.entries, func(_ string, e cacheEntry) bool { return time.Now().After(e.expires) })
}

func (c *instanceCache) setWarnings(id string, warnings []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.warnings == nil {
		c.warnings = map[string][]string{}
	}
	delete(c.warnings, id)
	if len(warnings) > 0 {
		c.warnings[id] = warnings
	}
}

func (c *instanceCache) warningsOf(id string) []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.warnings[id]
}
