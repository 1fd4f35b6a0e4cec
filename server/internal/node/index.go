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
	status     api.NodeStatus
	searchText string // name and hostname in lowercase
	labels     string // compact JSON
}

// loadIndex returns the nodes that are not deleted, in list order. The result is
// cached. Heartbeats need not invalidate it, because the presence tracker's
// in-memory heartbeat times take precedence over the cached ones.
func loadIndex(tx *store.Tx) ([]indexEntry, error) {
	return store.Cached(tx, "node index", func() ([]indexEntry, error) {
		rows, err := tx.Query(`
			SELECT id, name, hostname, status, labels, online, seen_at FROM nodes WHERE NOT deleted`)
		if err != nil {
			return nil, fmt.Errorf("read nodes: %w", err)
		}
		index, err := store.Collect(rows, func(row store.Scanner) (e indexEntry, err error) {
			var name, hostname string
			var seen int64
			err = row.Scan(&e.ID, &name, &hostname, &e.status, &e.labels, &e.Online, &seen)
			e.LastSeen, e.sortKey = store.Time(seen), name+" "+e.ID
			e.searchText = strings.ToLower(name + "\x00" + hostname)
			return e, err
		})
		slices.SortFunc(index, func(a, b indexEntry) int { return cmp.Compare(a.sortKey, b.sortKey) })
		return index, err
	})
}

// search returns the IDs of the matching nodes on the requested page, and of one
// more if there is another page.
func (s *Service) search(tx *store.Tx, req api.ListNodesRequest) (ids []string, err error) {
	labels, err := encodeLabels(req.Label)
	if err != nil {
		return nil, err
	}
	index, err := loadIndex(tx)
	if err != nil {
		return nil, err
	}
	text := strings.ToLower(req.Search)
	s.presence.Inspect(tx.Now, func(lookup presence.Lookup) {
		for i := 0; i < len(index) && len(ids) <= req.PageLimit(); i++ {
			switch e := &index[i]; {
			case req.Status != "" && e.status != req.Status,
				!strings.Contains(e.searchText, text),
				req.Joined && !e.status.Joined(),
				e.sortKey <= req.After,
				slices.ContainsFunc(labels, e.lacksLabel),
				req.Presence != "" && e.presence(lookup) != req.Presence:
			default:
				ids = append(ids, e.ID)
			}
		}
	})
	return ids, nil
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
	p, _ := lookup(e.Stored)
	return p
}

// Count counts the active nodes by online status, and the online ones by how
// they are notified of new work (see [api.Transports]).
func (s *Service) Count(tx *store.Tx) (byPresence map[api.Presence]int, byTransport map[string]int, err error) {
	index, err := loadIndex(tx)
	byPresence = map[api.Presence]int{api.Online: 0, api.Offline: 0, api.PresenceUnknown: 0}
	byTransport = map[string]int{}
	s.presence.Inspect(tx.Now, func(lookup presence.Lookup) {
		for i := range index {
			if index[i].status != api.StatusActive {
				continue
			}
			p, transport := lookup(index[i].Stored)
			byPresence[p]++
			if p == api.Online && transport != nil {
				byTransport[transport.Transport]++
			}
		}
	})
	return byPresence, byTransport, err
}

// CountAwaiting counts the nodes that are awaiting approval.
func CountAwaiting(tx *store.Tx) (int, error) {
	return store.Cached(tx, "nodes awaiting approval", func() (n int, err error) {
		err = tx.QueryRow(`SELECT COUNT(*) FROM nodes WHERE status = 'awaiting_approval'`).Scan(&n)
		return n, err
	})
}
