package kubewatch

import (
	"context"
	"errors"
	"reflect"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/tools/cache"

	"github.com/beckon-fleet/beckon/api"
)

const (
	// List pages are small because a decoded object takes about ten times as much
	// memory as its JSON.
	pageSize    = 100
	pageTimeout = time.Minute

	// The API server is asked to end each watch after watchDuration. If it takes
	// more than watchTimeout to open or end one, the connection is considered dead.
	watchDuration = 2 * time.Minute
	watchTimeout  = 15 * time.Second

	// An informer's last failure is cleared once a watch has been open this long.
	// It is not cleared as soon as the watch opens, because the API server reports
	// some errors as the watch's first event.
	recoveryDelay = time.Second
)

// An informer keeps a store up to date with the Kubernetes objects of one kind. It is
// both the ListerWatcher and the store of a [cache.Reflector]. Unlike client-go's shared
// informer, it has no queue between the reflector and the store, so a list replaces
// the store's contents atomically.
type informer struct {
	kind      api.KubeKindInfo
	filter    filter
	client    dynamic.ResourceInterface
	pageSlots chan struct{} // semaphore that limits the list requests of all informers
	store     *store
	watches   sync.WaitGroup
}

func (w *Watcher) newInformer(kind api.KubeKindInfo, filter filter) *informer {
	resource := schema.GroupVersionResource{Group: kind.Group, Version: "v1", Resource: kind.Resource}
	return &informer{
		kind: kind, filter: filter, client: w.client.Resource(resource), pageSlots: w.pageSlots,
		store: &store{collector: kind.Collector, changed: w.changed, log: w.log.With("kind", kind.Kind)},
	}
}

// pagedListWatch turns off streaming lists, for which the reflector would retain
// every complete object until the end of the list.
type pagedListWatch struct{ *cache.ListWatch }

func (pagedListWatch) IsWatchListSemanticsUnSupported() bool { return true }

func (in *informer) run(ctx context.Context) {
	defer in.watches.Wait()
	source := pagedListWatch{&cache.ListWatch{ListWithContextFunc: in.list, WatchFuncWithContext: in.watch}}
	options := cache.ReflectorOptions{Name: in.kind.Resource}
	cache.NewReflectorWithOptions(source, &unstructured.Unstructured{}, in, options).RunWithContext(ctx)
}

// list returns an entry for every object. It ignores the reflector's options and
// reads the pages itself, because the reflector retains all pages, and in several
// cases sends a request that is not paged: with a resource version, or after a
// continue token has expired.
func (in *informer) list(ctx context.Context, _ metav1.ListOptions) (runtime.Object, error) {
	list := &metav1.List{}
	for {
		if err := in.readPage(ctx, list); err != nil {
			return nil, in.fail(ctx, "list", err)
		}
		if list.Continue == "" {
			return list, nil
		}
	}
}

// readPage appends the next page to list and updates its continue token.
func (in *informer) readPage(ctx context.Context, list *metav1.List) error {
	select {
	case in.pageSlots <- struct{}{}:
		defer func() { <-in.pageSlots }()
	case <-ctx.Done():
		return ctx.Err()
	}
	ctx, cancel := context.WithTimeout(ctx, pageTimeout)
	defer cancel()
	page, err := in.client.List(ctx, metav1.ListOptions{
		FieldSelector: in.filter.selector(), Limit: pageSize, Continue: list.Continue,
	})
	if err != nil {
		return err
	}
	for _, item := range page.Items {
		if e, ok := in.toEntry(&item); ok {
			list.Items = append(list.Items, runtime.RawExtension{Object: e})
		}
	}
	list.ResourceVersion, list.Continue = page.GetResourceVersion(), page.GetContinue()
	return nil
}

// watch opens a watch and records its failures, most of which the reflector
// retries without reporting them.
func (in *informer) watch(ctx context.Context, options metav1.ListOptions) (watch.Interface, error) {
	options.FieldSelector = in.filter.selector()
	options.TimeoutSeconds = new(int64(watchDuration / time.Second))
	requestCtx, cancel := context.WithTimeout(ctx, watchDuration+watchTimeout)
	openTimer := time.AfterFunc(watchTimeout, cancel)
	source, err := in.client.Watch(requestCtx, options)
	// client-go returns an empty watch and no error after a timeout or a connection reset.
	if !openTimer.Stop() || reflect.TypeOf(source) == reflect.TypeOf(watch.NewEmptyWatch()) {
		err = errNoResponse
	}
	if err != nil {
		cancel()
		if source != nil {
			source.Stop()
		}
		return nil, in.fail(ctx, "watch", err)
	}
	events := make(chan watch.Event)
	proxy := watch.NewProxyWatcher(events)
	in.watches.Go(func() {
		defer close(events)
		defer cancel()
		defer source.Stop()
		err := in.forward(source.ResultChan(), events, proxy.StopChan())
		if errors.Is(requestCtx.Err(), context.DeadlineExceeded) {
			err = errNoResponse
		}
		if err != nil {
			select {
			case events <- errorEvent(in.fail(ctx, "watch", err)):
			case <-proxy.StopChan():
			}
		}
	})
	return proxy, nil
}

// forward copies events until the watch ends or stop is closed. It returns the
// error of an error event instead of copying it.
func (in *informer) forward(source <-chan watch.Event, events chan<- watch.Event, stop <-chan struct{}) error {
	recovered := time.After(recoveryDelay)
	for {
		select {
		case <-stop:
			return nil
		case <-recovered:
			in.store.setFailure(nil)
		case event, ok := <-source:
			if !ok {
				return nil
			}
			if event.Type == watch.Error {
				return apierrors.FromObject(event.Object)
			}
			select {
			case events <- event:
			case <-stop:
				return nil
			}
		}
	}
}

// fail records a failed request and returns an error without object data. The
// expiry of a watch is routine and is not recorded: the reflector lists again.
func (in *informer) fail(ctx context.Context, verb string, cause error) error {
	err := &requestError{verb: verb, resource: in.kind.Resource, cause: cause}
	expired := verb == "watch" && (apierrors.IsResourceExpired(cause) || apierrors.IsGone(cause))
	if ctx.Err() == nil && !expired {
		in.store.setFailure(err)
	}
	return err
}

// toEntry converts an unstructured object to an entry with only its allow-listed
// fields. It returns false if the object is excluded or cannot be part of an inventory.
func (in *informer) toEntry(obj any) (entry, bool) {
	object := value{obj.(*unstructured.Unstructured).Object}
	if in.filter.excludes(object) {
		return entry{}, false
	}
	resource := project(in.kind, object)
	data, err := encode(resource)
	if err != nil {
		in.store.log.Warn("omitting an invalid object from the inventory",
			"namespace", resource.Namespace, "name", resource.Name, "err", err)
		return entry{}, false
	}
	return entry{resource.KubeResourceKey, data}, true
}

// Add implements [cache.ReflectorStore].
func (in *informer) Add(obj any) error { return in.Update(obj) }

// Update implements [cache.ReflectorStore].
func (in *informer) Update(obj any) error {
	if e, ok := in.toEntry(obj); ok {
		in.store.put(e)
	}
	return nil
}

// Delete implements [cache.ReflectorStore].
func (in *informer) Delete(obj any) error {
	in.store.delete(keyOf(in.kind, value{obj.(*unstructured.Unstructured).Object}))
	return nil
}

// Replace implements [cache.ReflectorStore]. The items come from list.
func (in *informer) Replace(items []any, _ string) error {
	resources := make(Resources, len(items))
	for _, item := range items {
		e := item.(entry)
		resources[e.key] = e.json
	}
	in.store.replace(resources)
	return nil
}

// Resync implements [cache.ReflectorStore].
func (in *informer) Resync() error { return nil }
