// Package kubewatch keeps a summary of a Kubernetes cluster's resources in memory.
//
// An [api.InventoryScope] selects the kinds and namespaces to collect, and the package
// runs a client-go reflector for each selected kind. Objects are reduced to an
// [api.KubeResource] as they arrive, so memory use depends on their number and not on
// their size. See PROTOCOL.md, "Inventory".
package kubewatch

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"

	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"

	"github.com/beckon-fleet/beckon/agent/internal/loop"
	"github.com/beckon-fleet/beckon/api"
)

// maxConcurrentPages limits how many pages of list responses, which contain complete
// Kubernetes objects, are in memory at once.
const maxConcurrentPages = 3

// Config configures a Watcher.
type Config struct {
	REST *rest.Config // address and credentials of the Kubernetes API
	Log  *slog.Logger
}

// Resources maps the key of each resource to its [api.KubeResource] in JSON, which
// is smaller than the struct, immutable and comparable.
type Resources map[api.KubeResourceKey]string

// A View is a copy of a Watcher's state at one instant.
type View struct {
	Resources Resources
	// Kinds that have been listed completely. Resources contains no other kinds.
	Listed []api.KubeKind
	// Complete reports whether each kind in the scope has been listed, or has been
	// refused with HTTP 403 or 404.
	Complete bool
	// One entry for each collector (a group of kinds that is collected as a unit) in
	// the scope, ordered by access tier.
	Collectors []api.CollectorStatus
}

// A Watcher collects the resources in a scope. It is safe for concurrent use.
type Watcher struct {
	client       dynamic.Interface
	log          *slog.Logger
	pageSlots    chan struct{} // semaphore
	changed      loop.Signal
	scopeChanged loop.Signal

	mu        sync.Mutex
	informers []*informer // in the order of api.KubeKinds
}

// New returns a Watcher with an empty scope. It does not contact the cluster.
func New(cfg Config) (*Watcher, error) {
	config := rest.CopyConfig(cfg.REST)
	config.Timeout = 0 // a timeout would also end long-running watches
	config.QPS = -1    // pageSlots and the informers' backoff limit the load
	client, err := dynamic.NewForConfig(config)
	if err != nil {
		return nil, fmt.Errorf("create Kubernetes client: %w", err)
	}
	return &Watcher{
		client: client, log: cfg.Log, pageSlots: make(chan struct{}, maxConcurrentPages),
		changed: loop.NewSignal(), scopeChanged: loop.NewSignal(),
	}, nil
}

// SetScope selects what is collected. After it returns, no view contains a
// resource outside the scope. Kinds that the change does not affect are not
// listed again.
func (w *Watcher) SetScope(scope api.InventoryScope) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var informers []*informer
	for _, kind := range api.KubeKinds() {
		if !scope.IncludesKind(kind.Kind) {
			continue
		}
		filter := newFilter(kind, scope.ExcludedNamespaces)
		i := slices.IndexFunc(w.informers, func(in *informer) bool {
			return in.kind == kind && slices.Equal(in.filter.excluded, filter.excluded)
		})
		if i >= 0 {
			informers = append(informers, w.informers[i])
		} else {
			informers = append(informers, w.newInformer(kind, filter))
		}
	}
	w.informers = informers
	w.scopeChanged.Notify()
	w.changed.Notify()
}

// Run starts and stops informers to match the scope. Informers retry failed
// requests, so Run returns only when ctx is done, and always returns nil.
func (w *Watcher) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	running := map[*informer]context.CancelFunc{}
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-w.scopeChanged:
		}
		wanted := w.currentInformers()
		for in, stop := range running {
			if !slices.Contains(wanted, in) {
				stop()
				delete(running, in)
			}
		}
		for _, in := range wanted {
			if running[in] == nil {
				ctx, stop := context.WithCancel(ctx)
				running[in] = stop
				wg.Go(func() { in.run(ctx) })
			}
		}
	}
}

func (w *Watcher) currentInformers() []*informer {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.informers
}

// Changed returns the signal that is notified when the view may have changed.
func (w *Watcher) Changed() loop.Signal { return w.changed }

// View returns the current state. A collector that is failing retains the
// resources that it has seen.
func (w *Watcher) View() View {
	informers := w.currentInformers()
	count := 0
	for _, in := range informers {
		in.store.mu.Lock()
		defer in.store.mu.Unlock()
		count += len(in.store.resources)
	}
	view := View{Resources: make(Resources, count), Complete: true}
	for _, in := range informers {
		maps.Copy(view.Resources, in.store.resources)
		if in.store.listed() {
			view.Listed = append(view.Listed, in.kind.Kind)
		} else if !isRefused(in.store.failure) {
			view.Complete = false
		}
		view.Collectors = mergeStatus(view.Collectors, in.store.status())
	}
	return view
}

// mergeStatus adds the status of one kind to a list. A collector with several
// kinds has the worst of their states.
func mergeStatus(list []api.CollectorStatus, status api.CollectorStatus) []api.CollectorStatus {
	i := slices.IndexFunc(list, func(s api.CollectorStatus) bool { return s.Name == status.Name })
	if i < 0 {
		return append(list, status)
	}
	if list[i].State != api.CollectorFailing && status.State != api.CollectorRunning {
		list[i] = status
	}
	return list
}
