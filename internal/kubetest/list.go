package kubetest

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/apimachinery/pkg/watch"
)

// listOptions holds the parameters of a list or watch.
type listOptions struct {
	metav1.ListOptions
	kind      *kind
	namespace string
	selector  fields.Selector
	labels    labels.Selector
	version   int // zero if unset
}

func parseListOptions(x *exchange, k *kind) (o listOptions, err error) {
	o.kind, o.namespace = k, x.Namespace
	if err := metav1.Convert_url_Values_To_v1_ListOptions(&x.Query, &o.ListOptions, nil); err != nil {
		return o, err
	}
	if o.labels, err = labels.Parse(o.LabelSelector); err != nil {
		return o, err
	}
	if o.version, err = strconv.Atoi(cmp.Or(o.ResourceVersion, "0")); err != nil {
		return o, fmt.Errorf("invalid resource version: %w", err)
	}
	if o.selector, err = fields.ParseSelector(o.FieldSelector); err != nil {
		return o, err
	}
	for _, r := range o.selector.Requirements() {
		// Kubernetes rejects metadata.namespace for nodes and namespaces.
		if r.Field != "metadata.name" && (r.Field != "metadata.namespace" || !k.namespaced) {
			return o, fmt.Errorf("field label not supported: %s", r.Field)
		}
	}
	return o, nil
}

func (o *listOptions) excludes(r *record) bool {
	return r.kind != o.kind || o.namespace != "" && r.namespace != o.namespace || !o.labels.Matches(r.labels) ||
		!o.selector.Matches(fields.Set{"metadata.name": r.name, "metadata.namespace": r.namespace})
}

func invalidOption(name, detail string) error {
	return apierrors.NewInvalid(schema.GroupKind{Group: metav1.GroupName, Kind: "ListOptions"}, "",
		field.ErrorList{field.Forbidden(field.NewPath(name), detail)})
}

// list serves one page. All pages of a list show the state at the time of the first.
func (s *Server) list(x *exchange, k *kind) error {
	o, err := parseListOptions(x, k)
	var page remainder
	switch {
	case err != nil:
		return err
	case o.SendInitialEvents != nil:
		return invalidOption("sendInitialEvents", "sendInitialEvents is forbidden for list")
	case o.Continue != "" && o.version != 0:
		return errors.New("specifying resource version is not allowed when using continue")
	case o.Continue != "":
		if page, err = s.store.loadRemainder(o.Continue); err != nil {
			return err
		}
	default:
		page.records, page.version = s.store.list(k)
		page.records = slices.DeleteFunc(page.records, o.excludes)
	}
	metadata := metav1.ListMeta{ResourceVersion: strconv.Itoa(page.version)}
	// The watch cache, which serves resource version 0, ignores the limit.
	if o.ResourceVersion != "0" && o.Limit > 0 && len(page.records) > int(o.Limit) {
		metadata.Continue = s.store.saveRemainder(remainder{page.records[o.Limit:], page.version})
		page.records = page.records[:o.Limit]
	}

	x.writeHeader(http.StatusOK)
	w := bufio.NewWriterSize(x.w, 64<<10)
	defer w.Flush()
	fmt.Fprintf(w, `{"kind":"%sList","apiVersion":%q,"metadata":%s,"items":[`, k.name, k.apiVersion(), encode(metadata))
	for i, r := range page.records {
		if i > 0 {
			w.WriteString(",")
		}
		r.write(w, false)
	}
	w.WriteString("]}\n")
	return nil
}

func (s *Server) watch(x *exchange, k *kind) error {
	o, err := parseListOptions(x, k)
	switch {
	case err != nil:
		return err
	case o.SendInitialEvents != nil && s.noWatchLists.Load():
		return invalidOption("sendInitialEvents",
			"sendInitialEvents is forbidden for watch unless the WatchList feature gate is enabled")
	case (o.SendInitialEvents != nil) != (o.ResourceVersionMatch == metav1.ResourceVersionMatchNotOlderThan):
		return invalidOption("resourceVersionMatch", "must be NotOlderThan if and only if sendInitialEvents is set")
	}
	ctx, closed := x.r.Context(), s.store.watchClosed()
	if o.TimeoutSeconds != nil && *o.TimeoutSeconds > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Duration(*o.TimeoutSeconds)*time.Second)
		defer cancel()
	}
	x.writeHeader(http.StatusOK)
	w := bufio.NewWriterSize(x.w, 64<<10)
	defer w.Flush()
	for version := s.sendInitialEvents(w, &o); ; {
		changes, changed, err := s.store.since(version)
		if err != nil { // reported in the stream, after status 200
			fmt.Fprintf(w, `{"type":"ERROR","object":%s}`+"\n", encode(statusOf(err)))
			return nil
		}
		for _, r := range changes {
			version = r.version
			if r.event == watch.Bookmark {
				writeBookmark(w, &o, version, nil)
			} else if !o.excludes(r) {
				writeEvent(w, r.event, r)
			}
		}
		w.Flush()
		http.NewResponseController(x.w).Flush()
		select {
		case <-changed:
		case <-closed:
		case <-ctx.Done():
			return nil
		}
		select {
		case <-closed: // takes precedence over later changes
			return nil
		default:
		}
	}
}

// sendInitialEvents sends the existing objects if the watch asks for them. It returns
// the resource version after which changes must be sent.
func (s *Server) sendInitialEvents(w io.Writer, o *listOptions) int {
	streamingList := o.SendInitialEvents != nil && *o.SendInitialEvents
	if o.version != 0 && !streamingList {
		return o.version
	}
	records, version := s.store.list(o.kind)
	if streamingList || o.SendInitialEvents == nil {
		for _, r := range slices.DeleteFunc(records, o.excludes) {
			writeEvent(w, watch.Added, r)
		}
	}
	if streamingList {
		writeBookmark(w, o, version, map[string]string{metav1.InitialEventsAnnotationKey: "true"})
	}
	return version
}

func writeEvent(w io.Writer, event watch.EventType, r *record) {
	fmt.Fprintf(w, `{"type":%q,"object":`, event)
	r.write(w, true)
	io.WriteString(w, "}\n")
}

func writeBookmark(w io.Writer, o *listOptions, version int, annotations map[string]string) {
	if o.AllowWatchBookmarks {
		fmt.Fprintf(w, `{"type":"BOOKMARK","object":{"kind":%q,"apiVersion":%q,"metadata":%s}}`+"\n",
			o.kind.name, o.kind.apiVersion(),
			encode(metav1.ObjectMeta{ResourceVersion: strconv.Itoa(version), Annotations: annotations}))
	}
}
