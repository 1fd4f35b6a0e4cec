package rollout

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Limits of [api.Rollout.Failures].
const (
	maxCauses        = 10
	maxNodesPerCause = 5
)

// Describe returns the API representation of a rollout.
func (r Rollout) Describe(tx *store.Tx) (api.Rollout, error) {
	p, err := store.Cached(tx, "summary of "+r.ID, func() (summary, error) { return r.summarize(tx) })
	var held bool
	if err == nil && r.Open() {
		held, err = r.Held(tx)
	}
	res := api.Rollout{
		ID: r.ID, Kind: r.Kind, App: r.Subject, Revision: r.Version, Policy: r.Policy, State: r.State,
		Message: r.Message, Batches: r.Batches, RollbackID: r.RollbackID,
		CreatedAt: r.CreatedAt, EndedAt: r.EndedAt, NeedsFleetResume: held,
		Nodes: p.nodes, Counts: maps.Clone(p.counts), Failures: slices.Clone(p.failures),
	}
	if r.Kind == api.RolloutOfAgent {
		res.AgentVersion = r.VersionID
	}
	return res, err
}

// summary describes the nodes of a rollout.
type summary struct {
	nodes    int
	counts   map[api.RolloutNodeState]int
	failures []api.FailureGroup
}

func (r Rollout) summarize(tx *store.Tx) (summary, error) {
	res := summary{counts: map[api.RolloutNodeState]int{}}
	rows, err := tx.Query(`
		SELECT state, COUNT(*) FROM rollout_nodes WHERE rollout_id = $1 GROUP BY state`, r.ID)
	if err != nil {
		return res, fmt.Errorf("count rollout nodes: %w", err)
	}
	_, err = store.Collect(rows, func(row store.Scanner) (n int, err error) {
		var state api.RolloutNodeState
		err = row.Scan(&state, &n)
		res.counts[state], res.nodes = n, res.nodes+n
		return n, err
	})
	if err != nil || res.counts[api.RolloutNodeFailed] == 0 {
		return res, err
	}
	failed, err := queryNodes(tx, `WHERE m.rollout_id = $1 AND m.state = 'failed' ORDER BY n.name`, r.ID)
	res.failures = GroupFailures(failed)
	return res, err
}

// nodeSpecificDetails matches the parts of an error message that differ between nodes with
// the same problem.
var nodeSpecificDetails = regexp.MustCompile(strings.Join([]string{
	`[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}`, // UUID
	`\b[0-9a-f]{8,}\b`,                          // container ID or digest
	`\d{4}-\d\d-\d\d[T ][\d:.]+`,                // timestamp
	`\b\d{1,3}(\.\d{1,3}){3}(:\d+)?`,            // IPv4 address
	`\[[0-9a-f:]+\]:\d+`,                        // IPv6 address
	`\b(\d+(\.\d+)?(ms|s|m|h))+\b`,              // duration
	`\b\d+(\.\d+)? ?([kKMGT]i?B|bytes)\b`,       // size
}, "|"))

// GroupFailures groups nodes by the first line of their message, ignoring node
// names and details such as IDs and timestamps. Each group's Cause is the unmodified
// line from the first node in the group.
func GroupFailures(failed []api.RolloutNode) (groups []api.FailureGroup) {
	index := map[string]int{}
	for _, n := range failed {
		line, _, _ := strings.Cut(n.Message, "\n")
		words := strings.Fields(nodeSpecificDetails.ReplaceAllString(line, "*"))
		key := strings.Join(slices.DeleteFunc(words, func(word string) bool {
			return strings.Trim(word, `"'():;,.`) == n.Node
		}), " ")
		i, ok := index[key]
		if !ok {
			i, index[key] = len(groups), len(groups)
			groups = append(groups, api.FailureGroup{Cause: line})
		}
		if groups[i].Count++; len(groups[i].Nodes) < maxNodesPerCause {
			groups[i].Nodes = append(groups[i].Nodes, n.Node)
		}
	}
	slices.SortStableFunc(groups, func(a, b api.FailureGroup) int { return cmp.Compare(b.Count, a.Count) })
	return groups[:min(len(groups), maxCauses)]
}

func queryNodes(tx *store.Tx, clause string, args ...any) ([]api.RolloutNode, error) {
	rows, err := tx.Query(`
		SELECT m.node_id, n.name, m.state, m.batch, m.task_id, m.message
		FROM rollout_nodes m JOIN nodes n ON n.id = m.node_id `+clause, args...)
	if err != nil {
		return nil, fmt.Errorf("list rollout nodes: %w", err)
	}
	return store.Collect(rows, func(row store.Scanner) (n api.RolloutNode, err error) {
		err = row.Scan(&n.NodeID, &n.Node, &n.State, &n.Batch, &n.DeploymentID, &n.Message)
		return n, err
	})
}

// Nodes returns the rows for a page of a rollout's nodes, ordered by ID. If state is
// not empty, it returns only the nodes in that state.
func (r Rollout) Nodes(tx *store.Tx, state api.RolloutNodeState, req api.PageRequest) ([]api.RolloutNode, error) {
	var filter store.Filter
	filter.Add("m.rollout_id = ?", r.ID)
	filter.Add("m.state = ?", string(state))
	filter.Add("m.node_id > ?", req.After)
	clause, args := filter.PageClause("m.node_id", req.PageLimit())
	nodes, err := queryNodes(tx, clause, args...)
	if r.Kind != api.RolloutOfApp { // only an app rollout's tasks are deployments
		for i := range nodes {
			nodes[i].DeploymentID = ""
		}
	}
	return nodes, err
}

// Sample returns up to limit nodes of a rollout whose update has started, failures
// first.
func Sample(tx *store.Tx, id string, limit int) ([]api.RolloutNode, error) {
	return queryNodes(tx, `
		WHERE m.rollout_id = $1 AND m.task_id <> '' ORDER BY m.state <> 'failed', m.sort_name LIMIT $2`,
		id, limit)
}

// List returns a page of the rollouts that match filter, newest first.
func List(tx *store.Tx, filter store.Filter, req api.PageRequest) (page api.Page[api.Rollout], err error) {
	filter.Add("id < ?", req.After)
	clause, args := filter.PageClause("id DESC", req.PageLimit())
	found, err := query(tx, clause, args...)
	items := make([]api.Rollout, len(found))
	for i := 0; i < len(found) && err == nil; i++ {
		items[i], err = found[i].Describe(tx)
	}
	if err != nil {
		return page, err
	}
	return store.Paginate(items, req.PageLimit(), func(r api.Rollout) string { return r.ID })
}
