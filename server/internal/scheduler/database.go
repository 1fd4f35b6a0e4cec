package scheduler

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
)

// PlaceDatabase returns the eligible node with the given labels that has the
// fewest databases. counts holds the number of databases by node ID.
//
// If there is no such node, it returns [api.NoEligibleNode] with the requirement
// that each node is missing.
func PlaceDatabase(labels api.Labels, memBytes int64, nodes []Node, counts map[string]int) (*Node, error) {
	labelKeys := slices.Sorted(maps.Keys(labels))
	var eligible []*Node
	var rejected []Decision
	for i := range nodes {
		n := &nodes[i]
		reason := cmp.Or(labelMismatch(labels, labelKeys, n), databaseIneligibleReason(n, memBytes, counts[n.ID]))
		if reason == "" {
			eligible = append(eligible, n)
		} else {
			rejected = append(rejected, Decision{NodeName: n.Name, Reason: reason})
		}
	}
	if len(eligible) == 0 {
		return nil, api.Errorf(api.NoEligibleNode, "no node can run the database. %s",
			cmp.Or(Summarize(rejected), "There are no active machines; join and approve one first"))
	}
	return slices.MinFunc(eligible, func(a, b *Node) int {
		return cmp.Or(cmp.Compare(counts[a.ID], counts[b.ID]), cmp.Compare(b.MemBytes, a.MemBytes),
			strings.Compare(a.ID, b.ID))
	}), nil
}

func databaseIneligibleReason(n *Node, memBytes int64, count int) string {
	switch {
	case n.Tier != nil && *n.Tier < int(api.TierDeploy):
		return fmt.Sprintf("allows tier %d, but a database requires tier %d", *n.Tier, api.TierDeploy)
	case n.Hello != nil && !slices.Contains(n.Hello.Capabilities, api.CapabilityDatabases):
		return "the agent does not support " + api.FeatureManagedDatabases + "; upgrade the agent"
	case !n.HasEncryptionKey:
		return "has no encryption key and cannot receive the password; upgrade the agent"
	case n.Availability == api.Cordoned || n.draining():
		return string(n.Availability) + "; run `beckon node uncordon` to allow new databases"
	case count >= api.MaxNodeDatabases:
		return fmt.Sprintf("already has the maximum of %d databases", api.MaxNodeDatabases)
	case n.MemBytes > 0 && memBytes > n.MemBytes:
		return fmt.Sprintf("has less memory than the database's limit of %d MiB", memBytes>>20)
	}
	// Reuse the health checks that apply to any container app.
	f := filter{runtime: api.RuntimeDocker}
	f.Features = []string{api.FeatureManagedDatabases, api.FeatureTenantIsolation}
	if reason := f.checkHealth(n); reason != "" || n.Online {
		return reason
	}
	return "offline"
}

// describeDatabases returns a phrase such as "database orders".
func describeDatabases(spec api.AppSpec) string {
	names := spec.Databases()
	if len(names) == 1 {
		return "database " + names[0]
	}
	return "databases " + strings.Join(names, ", ")
}
