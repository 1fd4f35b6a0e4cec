package node

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/presence"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// indexEntry holds what is needed to filter and count a node. SQL cannot do
// that, because online status is held in memory, and case folding and JSON
// functions differ between databases.
type indexEntry struct {
	presence.Stored
	sortKey    string
	kind       api.NodeKind
	status     api.NodeStatus
	searchText string // name and hostname in lowercase
	labels     string // compact JSON
}

// index holds the nodes that are not deleted. Heartbeats need not update it,
// because the presence tracker's heartbeat times take precedence over those in the
// index.
type index struct {
	sorted   []*indexEntry // in list order
	byID     map[string]*indexEntry
	active   *presence.Counter
	awaiting int
}

var indexSummary = store.NewSummary(loadIndex, updateIndex, store.Nodes)

func loadIndex(tx *store.Tx) (*index, error) {
	entries, err := queryEntries(tx, nil)
	slices.SortFunc(entries, func(a, b *indexEntry) int { return cmp.Compare(a.sortKey, b.sortKey) })
	x := &index{byID: map[string]*indexEntry{}, active: presence.NewCounter()}
	for _, e := range entries {
		x.add(e)
	}
	return x, err
}

func updateIndex(tx *store.Tx, x *index, _ store.Table, ids []string) error {
	entries, err := queryEntries(tx, ids)
	if err != nil {
		return err
	}
	for _, id := range ids {
		x.remove(id)
	}
	for _, e := range entries {
		x.add(e)
	}
	return nil
}

// queryEntries reads the nodes with the given IDs, or all nodes if ids is empty.
func queryEntries(tx *store.Tx, ids []string) ([]*indexEntry, error) {
	var filter store.Filter
	filter.In("id", ids)
	clause, args := filter.Clause(`AND NOT deleted`)
	rows, err := tx.Query(`SELECT id, name, hostname, kind, status, labels, online, seen_at FROM nodes `+clause, args...)
	if err != nil {
		return nil, fmt.Errorf("read nodes: %w", err)
	}
	return store.Collect(rows, func(row store.Scanner) (*indexEntry, error) {
		var e indexEntry
		var name, hostname string
		var seen int64
		err := row.Scan(&e.ID, &name, &hostname, &e.kind, &e.status, &e.labels, &e.Online, &seen)
		e.LastSeen, e.sortKey = store.Time(seen), name+" "+e.ID
		e.searchText = strings.ToLower(name + "\x00" + hostname)
		return &e, err
	})
}

// position returns the position of the first entry that does not precede sortKey.
func (x *index) position(sortKey string) int {
	i, _ := slices.BinarySearchFunc(x.sorted, sortKey, func(e *indexEntry, key string) int {
		return cmp.Compare(e.sortKey, key)
	})
	return i
}

func (x *index) add(e *indexEntry) {
	x.sorted, x.byID[e.ID] = slices.Insert(x.sorted, x.position(e.sortKey), e), e
	switch e.status {
	case api.StatusActive:
		x.active.Add(e.Stored)
	case api.StatusAwaitingApproval:
		x.awaiting++
	}
}

func (x *index) remove(id string) {
	e := x.byID[id]
	if e == nil {
		return
	}
	i := x.position(e.sortKey)
	x.sorted = slices.Delete(x.sorted, i, i+1)
	delete(x.byID, id)
	x.active.Remove(id)
	if e.status == api.StatusAwaitingApproval {
		x.awaiting--
	}
}

// search returns the IDs of the matching nodes on the requested page, and of one
// more if there is another page.
func (s *Service) search(tx *store.Tx, req api.ListNodesRequest) (ids []string, err error) {
	labels, err := encodeLabels(req.Label)
	if err != nil {
		return nil, err
	}
	text, limit := strings.ToLower(req.Search), req.PageLimit()
	err = indexSummary.Read(tx, loadIndex, func(x *index) {
		s.presence.Inspect(tx.Now, func(lookup presence.Lookup) {
			for i := x.position(req.After); i < len(x.sorted) && len(ids) <= limit; i++ {
				switch e := x.sorted[i]; {
				case req.Status != "" && e.status != req.Status,
					req.Kind != "" && e.kind != req.Kind,
					!strings.Contains(e.searchText, text),
					req.Joined && !e.status.Joined(),
					e.sortKey == req.After,
					slices.ContainsFunc(labels, e.lacksLabel),
					req.Presence != "" && e.presence(lookup) != req.Presence:
				default:
					ids = append(ids, e.ID)
				}
			}
		})
	})
	return ids, err
}

// encodeLabels returns each label of a filter as it appears in a JSON object.
// Searching for that text avoids decoding the labels of every node. It cannot
// match within a value, where quotes are escaped.
func encodeLabels(filter string) (encoded []string, err error) {
	labels, err := api.ParseLabels(filter)
	if err != nil {
		return nil, err
	}
	for key, value := range labels {
		object, err := json.Marshal(api.Labels{key: value})
		if err != nil {
			return nil, fmt.Errorf("encode label: %w", err)
		}
		encoded = append(encoded, string(object[1:len(object)-1]))
	}
	return encoded, nil
}

func (e *indexEntry) lacksLabel(encoded string) bool { return !strings.Contains(e.labels, encoded) }

func (e *indexEntry) presence(lookup presence.Lookup) api.Presence {
	if !e.status.Joined() {
		return api.PresenceUnknown
	}
	return lookup(e.Stored)
}

// Counts holds the number of nodes in each state.
type Counts struct {
	ByPresence  map[api.Presence]int // active nodes
	ByTransport map[string]int       // online nodes; see [api.Transports]
	Awaiting    int                  // nodes that are awaiting approval
}

// Count counts the nodes.
func (s *Service) Count(tx *store.Tx) (c Counts, err error) {
	err = indexSummary.Read(tx, loadIndex, func(x *index) {
		c.ByPresence, c.ByTransport = s.presence.Count(x.active)
		c.Awaiting = x.awaiting
	})
	return c, err
}
