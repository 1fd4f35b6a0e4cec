package fakedocker

import (
	"maps"
	"slices"
)

// Snapshot is a copy of an engine's state. It can be restored any number of
// times, into any engine.
type Snapshot struct {
	containers        []Container
	networks, volumes map[string]resource
	images            map[string]string
	lastID, boots     int
}

// Snapshot copies the state of an idle engine.
func (e *Engine) Snapshot() Snapshot {
	containers := e.Containers()
	e.mu.Lock()
	defer e.mu.Unlock()
	return Snapshot{containers, maps.Clone(e.networks), maps.Clone(e.volumes), maps.Clone(e.images), e.lastID, e.boots}
}

// Restore replaces the engine's state. IDs are never reused.
func (e *Engine) Restore(s Snapshot) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.containers, e.lastID, e.boots = slices.Clone(s.containers), max(e.lastID, s.lastID), s.boots
	e.networks, e.volumes, e.images = maps.Clone(s.networks), maps.Clone(s.volumes), maps.Clone(s.images)
}
