package kubewatch

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/beckon-fleet/beckon/api"
)

// encode returns r in JSON, with its lists and labels shortened to fit in
// [api.MaxKubeResourceBytes]. It fails if the server would reject the resource,
// because one invalid resource makes the server reject the whole inventory update.
func encode(r api.KubeResource) (string, error) {
	if !r.Valid() {
		return "", errors.New("invalid name or namespace")
	}
	data, err := json.Marshal(r)
	for limit := 256; err == nil && len(data) > api.MaxKubeResourceBytes; limit /= 2 {
		shorten(&r, limit)
		data, err = json.Marshal(r)
		if limit == 0 && len(data) > api.MaxKubeResourceBytes {
			return "", fmt.Errorf("summary exceeds %d bytes", api.MaxKubeResourceBytes)
		}
	}
	if err != nil {
		return "", err
	}
	return string(data), nil
}

// shorten limits the number of labels and the length of each list.
func shorten(r *api.KubeResource, limit int) {
	r.Truncated = true
	if len(r.Labels) > limit {
		for _, name := range slices.Sorted(maps.Keys(r.Labels))[limit:] {
			delete(r.Labels, name)
		}
	}
	switch {
	case r.Node != nil:
		truncateLists(limit, &r.Node.Roles)
	case r.Workload != nil:
		truncateLists(limit, &r.Workload.Images)
	case r.Pod != nil:
		truncateLists(limit, &r.Pod.Containers)
	case r.Service != nil:
		truncateLists(limit, &r.Service.ExternalAddresses, &r.Service.Ports)
	case r.Ingress != nil:
		truncateLists(limit, &r.Ingress.Hosts, &r.Ingress.Addresses)
	case r.VolumeClaim != nil:
		truncateLists(limit, &r.VolumeClaim.AccessModes)
	}
}

func truncateLists[T any](limit int, lists ...*[]T) {
	for _, list := range lists {
		*list = (*list)[:min(len(*list), limit)]
	}
}
