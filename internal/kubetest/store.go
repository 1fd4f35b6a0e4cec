package kubetest

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/uuid"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/apimachinery/pkg/watch"
)

type key struct{ namespace, name string }

// record is an immutable version of an object.
type record struct {
	key
	kind    *kind
	event   watch.EventType // the change that produced this version
	version int
	uid     string
	created string
	labels  labels.Set
	// tail is the object's JSON from the middle of its metadata to the end. It lacks
	// the name, UID and version, so objects that differ only in those can share it.
	tail []byte
}

// write writes the object as JSON. The items of a list have no type fields.
func (r *record) write(w io.Writer, withType bool) {
	io.WriteString(w, "{")
	if withType {
		fmt.Fprintf(w, `"kind":%q,"apiVersion":%q,`, r.kind.name, r.kind.apiVersion())
	}
	fmt.Fprintf(w, `"metadata":{"name":%q,"uid":%q,"resourceVersion":"%d",`, r.name, r.uid, r.version)
	w.Write(r.tail)
}

func (r *record) decode(target any) {
	var buf bytes.Buffer
	r.write(&buf, true)
	if err := json.Unmarshal(buf.Bytes(), target); err != nil {
		panic(fmt.Sprintf("invalid %s %s: %v", r.kind.name, r.name, err))
	}
}

// store holds the current objects and the history of changes.
type store struct {
	mu        sync.Mutex
	version   int // the latest resource version
	compacted int // the oldest resource version that can be watched
	objects   map[*kind]map[key]*record
	history   []*record     // ordered by version; a bookmark has no kind
	changed   chan struct{} // closed and replaced when the history grows
	closing   chan struct{} // closed and replaced to end all watches

	lists map[string]remainder // unread parts of paginated lists, by continue token
}

func newStore() *store {
	s := &store{
		version: 1000, objects: map[*kind]map[key]*record{}, lists: map[string]remainder{},
		changed: make(chan struct{}), closing: make(chan struct{}),
	}
	for _, k := range kinds {
		s.objects[k] = map[key]*record{}
	}
	return s
}

// commit assigns the next resource version to r and publishes it. s.mu must be held.
func (s *store) commit(r record) *record {
	s.version++
	r.version = s.version
	switch r.event {
	case watch.Added, watch.Modified:
		s.objects[r.kind][r.key] = &r
	case watch.Deleted:
		delete(s.objects[r.kind], r.key)
	}
	s.history = append(s.history, &r)
	close(s.changed)
	s.changed = make(chan struct{})
	return &r
}

func (s *store) get(k *kind, key key) (*record, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r := s.objects[k][key]; r != nil {
		return r, nil
	}
	return nil, apierrors.NewNotFound(k.groupResource(), key.name)
}

type putMode int

const (
	create putMode = iota // the object must not exist
	update                // it must exist, with the same resource version if one is given
	upsert
)

func (s *store) put(k *kind, o Object, mode putMode) (*record, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	old, version := s.objects[k][o.key()], o.text("metadata.resourceVersion")
	switch {
	case mode == create && old != nil:
		return nil, apierrors.NewAlreadyExists(k.groupResource(), o.Name())
	case mode == update && old == nil:
		return nil, apierrors.NewNotFound(k.groupResource(), o.Name())
	case mode == update && version != "" && version != strconv.Itoa(old.version):
		return nil, apierrors.NewConflict(k.groupResource(), o.Name(), errors.New(
			"the object has been modified; please apply your changes to the latest version and try again"))
	}
	r, err := newRecord(k, o, old)
	if err != nil {
		return nil, err
	}
	if old != nil && bytes.Equal(old.tail, r.tail) {
		return old, nil
	}
	return s.commit(r), nil
}

// addCopies creates n copies of o, with a number appended to its name.
func (s *store) addCopies(k *kind, o Object, n int) error {
	r, err := newRecord(k, o, nil)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range n {
		r.name, r.uid = fmt.Sprintf("%s-%05d", o.Name(), i), string(uuid.NewUUID())
		if s.objects[k][r.key] != nil {
			return apierrors.NewAlreadyExists(k.groupResource(), r.name)
		}
		s.commit(r)
	}
	return nil
}

// newRecord returns the record that replaces old, which may be nil, with o.
func newRecord(k *kind, o Object, old *record) (record, error) {
	if o.Name() == "" || k.namespaced != (o.Namespace() != "") {
		return record{}, apierrors.NewBadRequest(
			fmt.Sprintf("invalid namespace %q or name %q for a %s", o.Namespace(), o.Name(), k.name))
	}
	o = o.Clone()
	if k.name == "Secret" {
		if err := normalizeSecret(o); err != nil {
			return record{}, apierrors.NewInvalid(schema.GroupKind{Kind: k.name}, o.Name(), field.ErrorList{err})
		}
	}
	r := record{
		key: o.key(), kind: k, event: watch.Added, uid: cmp.Or(o.text("metadata.uid"), string(uuid.NewUUID())),
		created: cmp.Or(o.text("metadata.creationTimestamp"), time.Now().UTC().Format(time.RFC3339)),
		labels:  convert[labels.Set](o.Get("metadata.labels")),
	}
	if old != nil {
		r.event, r.uid, r.created = watch.Modified, old.uid, old.created
	}
	o.Set("metadata.creationTimestamp", r.created)
	for _, path := range []string{"kind", "apiVersion", "metadata.name", "metadata.uid", "metadata.resourceVersion"} {
		o.Set(path, nil)
	}
	r.tail = encode(o["metadata"])[1:]
	if delete(o, "metadata"); len(o) > 0 {
		r.tail = append(r.tail, ',')
	}
	r.tail = append(r.tail, encode(o)[1:]...)
	return r, nil
}

// normalizeSecret validates a Secret and moves its stringData into its data.
func normalizeSecret(o Object) *field.Error {
	const maxBytes = 1 << 20
	path, data, size := field.NewPath("data"), map[string][]byte{}, 0
	for name, text := range convert[map[string]string](o["data"]) {
		value, err := base64.StdEncoding.DecodeString(text)
		if err != nil {
			return field.Invalid(path.Key(name), "", err.Error())
		}
		data[name] = value
	}
	for name, text := range convert[map[string]string](o["stringData"]) {
		data[name] = []byte(text)
	}
	for name, value := range data {
		if problems := validation.IsConfigMapKey(name); len(problems) > 0 {
			return field.Invalid(path.Key(name), name, problems[0])
		}
		size += len(value)
	}
	if size > maxBytes {
		return field.TooLong(path, "", maxBytes)
	}
	o.Set("stringData", nil).Set("data", nil)
	if len(data) > 0 {
		o.Set("data", data)
	}
	return nil
}

func (s *store) delete(k *kind, key key) (*record, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.objects[k][key]
	if old == nil {
		return nil, apierrors.NewNotFound(k.groupResource(), key.name)
	}
	r := *old
	r.event = watch.Deleted
	return s.commit(r), nil
}

// list returns the objects of a kind, sorted by namespace and name, and the latest
// resource version.
func (s *store) list(k *kind) (records []*record, version int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.objects[k] {
		records = append(records, r)
	}
	slices.SortFunc(records, func(a, b *record) int {
		return cmp.Or(cmp.Compare(a.namespace, b.namespace), cmp.Compare(a.name, b.name))
	})
	return records, s.version
}

// remainder holds the items of a paginated list that have not been returned yet.
type remainder struct {
	records []*record
	version int
}

// saveRemainder returns a continue token for rest.
func (s *store) saveRemainder(rest remainder) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	token := string(uuid.NewUUID())
	s.lists[token] = rest
	return token
}

func (s *store) loadRemainder(token string) (remainder, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	rest, ok := s.lists[token]
	if !ok || rest.version < s.compacted {
		return rest, apierrors.NewResourceExpired(
			"The provided continue parameter is too old to display a consistent list result.")
	}
	return rest, nil
}

// since returns the changes after a resource version, and a channel that is closed
// when there are more.
func (s *store) since(version int) ([]*record, <-chan struct{}, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if version < s.compacted {
		return nil, nil, apierrors.NewResourceExpired(
			fmt.Sprintf("too old resource version: %d (%d)", version, s.compacted))
	}
	i, _ := slices.BinarySearchFunc(s.history, version+1, func(r *record, v int) int { return r.version - v })
	return s.history[i:], s.changed, nil
}

func (s *store) bookmark() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.commit(record{event: watch.Bookmark})
}

func (s *store) compact() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.version++
	s.compacted, s.history = s.version, nil
	close(s.closing)
	s.closing = make(chan struct{})
}

func (s *store) closeWatches() {
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.closing)
	s.closing = make(chan struct{})
}

// watchClosed returns a channel that is closed when a watch that starts now must end.
func (s *store) watchClosed() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.closing
}
