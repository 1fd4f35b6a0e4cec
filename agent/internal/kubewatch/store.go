package kubewatch

import (
	"log/slog"
	"sync"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/beckon-fleet/beckon/agent/internal/loop"
	"github.com/beckon-fleet/beckon/api"
)

// An entry is the summary of a Kubernetes object. It implements [runtime.Object] so
// that it can take the place of the original in lists.
type entry struct {
	key  api.KubeResourceKey
	json string
}

func (e entry) GetObjectKind() schema.ObjectKind { return schema.EmptyObjectKind }
func (e entry) DeepCopyObject() runtime.Object   { return e }

// A store holds the resources of one kind and the health of their informer.
type store struct {
	collector api.Collector
	changed   loop.Signal
	log       *slog.Logger

	mu        sync.Mutex
	resources Resources // nil until the first list is complete
	failure   error
}

// listed reports whether the first list is complete. s.mu must be held.
func (s *store) listed() bool { return s.resources != nil }

// status returns the collector's state for this kind. s.mu must be held.
func (s *store) status() api.CollectorStatus {
	status := api.CollectorStatus{Name: s.collector, State: api.CollectorStarting}
	if s.failure != nil {
		status.State, status.Error = api.CollectorFailing, s.failure.Error()
	} else if s.listed() {
		status.State = api.CollectorRunning
	}
	return status
}

func (s *store) put(e entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.resources[e.key] != e.json {
		s.resources[e.key] = e.json
		s.changed.Notify()
	}
}

func (s *store) delete(key api.KubeResourceKey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.resources, key)
	s.changed.Notify()
}

func (s *store) replace(resources Resources) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.resources = resources
	s.changed.Notify()
}

// setFailure records why the resources may be out of date, or nil if they are not.
// It logs only the start and the end of a failure.
func (s *store) setFailure(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case err == nil && s.failure == nil:
		return
	case err == nil:
		s.log.Info("collector recovered")
	case s.failure == nil:
		s.log.Warn("collector failed; retrying", "err", err)
	}
	s.failure = err
	s.changed.Notify()
}
