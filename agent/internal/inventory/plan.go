package inventory

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/beckon-fleet/beckon/agent/internal/kubewatch"
	"github.com/beckon-fleet/beckon/api"
)

// A change updates or deletes one resource.
type change struct {
	key  api.KubeResourceKey
	json string // empty for a deletion
}

// size estimates the bytes that the change adds to a request.
func (c change) size() int {
	const keyOverhead = 64 // field names, punctuation and the kind
	return cmp.Or(len(c.json), len(c.key.Namespace)+len(c.key.Name)+keyOverhead) + 1
}

// diff returns the changes that turn from into to, sorted by key. Deletions come
// first, so that the inventory does not temporarily exceed its limits.
func diff(from, to kubewatch.Resources) []change {
	var deleted, updated []change
	for key := range from {
		if _, ok := to[key]; !ok {
			deleted = append(deleted, change{key: key})
		}
	}
	for key, data := range to {
		if from[key] != data {
			updated = append(updated, change{key, data})
		}
	}
	slices.SortFunc(deleted, compareChanges)
	slices.SortFunc(updated, compareChanges)
	return append(deleted, updated...)
}

func compareChanges(a, b change) int {
	return cmp.Or(cmp.Compare(a.key.Kind, b.key.Kind), cmp.Compare(a.key.Namespace, b.key.Namespace),
		cmp.Compare(a.key.Name, b.key.Name))
}

// split divides changes into batches of at most [api.MaxInventoryBatch] changes
// and maxBytes. A larger change gets a batch of its own.
func split(changes []change, maxBytes int) [][]change {
	var batches [][]change
	for len(changes) > 0 {
		n, size := 1, changes[0].size()
		for n < min(len(changes), api.MaxInventoryBatch) && size+changes[n].size() <= maxBytes {
			size += changes[n].size()
			n++
		}
		batches, changes = append(batches, changes[:n]), changes[n:]
	}
	return batches
}

// decode converts a batch to the fields of a request.
func decode(batch []change) (updated []api.KubeResource, deleted []api.KubeResourceKey, err error) {
	for _, c := range batch {
		if c.json == "" {
			deleted = append(deleted, c.key)
			continue
		}
		var resource api.KubeResource
		if err := json.Unmarshal([]byte(c.json), &resource); err != nil {
			return nil, nil, fmt.Errorf("decode %s %s: %w", c.key.Kind, c.key.Name, err)
		}
		updated = append(updated, resource)
	}
	return updated, deleted, nil
}

// checkLimits returns an error if the server would not store that many resources.
func checkLimits(resources kubewatch.Resources) error {
	const advice = "exclude namespaces or pause collectors"
	// The messages omit the current count and size. Otherwise every change in the
	// cluster would change the message, and with it the agent's reported status.
	if len(resources) > api.MaxInventoryResources {
		return fmt.Errorf("the inventory exceeds %d resources; %s", api.MaxInventoryResources, advice)
	}
	size := 0
	for _, data := range resources {
		size += len(data)
	}
	if size > api.MaxInventoryBytes {
		return fmt.Errorf("the inventory exceeds %d MiB; %s", api.MaxInventoryBytes>>20, advice)
	}
	return nil
}
