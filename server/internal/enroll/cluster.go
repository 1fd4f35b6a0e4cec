package enroll

import (
	"cmp"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/helm"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// clusterRecord holds the stored settings of a Kubernetes cluster. A cluster that
// joins to replace it inherits them.
type clusterRecord struct {
	name     string
	maxTier  *int // access tier of the agent's Helm release; nil until the cluster joins
	settings api.Settings
	info     api.KubernetesInfo
}

// loadCluster returns the zero value if there is no node with the ID.
func loadCluster(tx *store.Tx, id string) (c clusterRecord, err error) {
	err = tx.QueryRow(`SELECT name, tier, settings, kubernetes FROM nodes WHERE id = $1`, id).
		Scan(&c.name, &c.maxTier, store.JSON(&c.settings), store.JSON(&c.info))
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return c, fmt.Errorf("read cluster: %w", err)
	}
	return c, nil
}

// prepareCluster sets the inventory scope (which resources are collected) of cluster
// id, which has a join token but has not joined yet. It returns the requested Helm
// values with defaults applied. replacedID is the cluster that the token replaces, if
// any.
func prepareCluster(
	tx *store.Tx, id, replacedID string, requested api.KubernetesInstall,
) (*api.KubernetesInstall, error) {
	replaced, err := loadCluster(tx, replacedID)
	if err != nil {
		return nil, err
	}
	// The agent reports maxTier, so relying only on that value would let a compromised
	// agent choose the RBAC rules that the Helm command grants.
	replacedTier := replaced.settings.EffectiveTier(replaced.maxTier)
	install := &api.KubernetesInstall{
		Tier:      cmp.Or(requested.Tier, replacedTier, new(api.KubeTierWorkloads)),
		Namespace: cmp.Or(requested.Namespace, replaced.info.Namespace, api.DefaultKubeNamespace),
		Release:   cmp.Or(requested.Release, replaced.info.Release, api.DefaultKubeRelease),
	}
	// These values may come from the replaced cluster's agent, which is untrusted, and
	// they end up in a Helm command that an operator will run.
	if err := install.Validate(); err != nil {
		return nil, api.Errorf(api.Invalid, "cluster %s reported an invalid namespace or Helm release name; "+
			"specify them in the request", replaced.name).WithCause(err)
	}
	limit := replaced.settings
	if *install.Tier < api.KubeTierWorkloads {
		// Enforce the tier on the server too, because whoever runs the Helm command could
		// raise access.tier.
		limit = narrowScope(limit, api.Settings{Tier: install.Tier})
	}
	_, err = limitScope(tx, id, limit)
	return install, err
}

// predecessorsQuery selects the earlier records of cluster $1, most recently removed
// first: the cluster that it replaces ($2), any later replacements of $2, and
// clusters with the same machine ID. Joins that were never approved do not count.
const predecessorsQuery = `
	WITH RECURSIVE chain(id) AS (
		SELECT id FROM nodes WHERE id = $2
		UNION SELECT t.node_id FROM join_tokens t JOIN chain ON t.replaces = chain.id)
	SELECT p.id FROM nodes n JOIN nodes p ON p.kind = n.kind
	WHERE n.id = $1 AND p.status IN ('revoked', 'left') AND p.joined_at > 0 AND p.approval_hash = ''
		AND (p.id IN (SELECT id FROM chain) OR (n.machine_id <> '' AND p.machine_id = n.machine_id))
	ORDER BY p.revoked_at DESC, p.id DESC`

// supersedePredecessors is called when a cluster becomes active. It limits the cluster
// to the scope of its most recent predecessor, even a deleted one, so that joining
// again never widens what is collected. It then deletes the predecessors, whose
// inventories would not follow later changes of scope. replacedID may be empty.
func supersedePredecessors(tx *store.Tx, id, replacedID string) error {
	rows, err := tx.Query(predecessorsQuery, id, replacedID)
	if err != nil {
		return fmt.Errorf("find previous clusters: %w", err)
	}
	ids, err := store.Collect(rows, store.ScanText)
	if err != nil || len(ids) == 0 {
		return err
	}
	// The replaced cluster's scope may have narrowed since the token was created.
	err = inheritScope(tx, id, replacedID)
	if err == nil {
		err = inheritScope(tx, id, ids[0])
	}
	if err != nil {
		return err
	}
	return markDeleted(tx, ids...)
}

// deleteEarlierWithSameName deletes earlier, removed clusters that have the same name
// as the given cluster. Otherwise, the name would resolve to one of them once the
// given cluster is deleted.
func deleteEarlierWithSameName(tx *store.Tx, id string) error {
	ids, err := tx.QueryStrings(`
		SELECT p.id FROM nodes n JOIN nodes p ON p.name = n.name AND p.kind = n.kind
		WHERE n.id = $1 AND p.status IN ('revoked', 'left') AND p.revoked_at <= n.revoked_at`, id)
	if err != nil {
		return fmt.Errorf("find clusters by name: %w", err)
	}
	return markDeleted(tx, ids...)
}

// inheritScope limits cluster id to the inventory scope of cluster previousID. It does
// nothing if previousID does not exist.
func inheritScope(tx *store.Tx, id, previousID string) error {
	previous, err := loadCluster(tx, previousID)
	if err != nil {
		return err
	}
	if narrowed, err := limitScope(tx, id, previous.settings); err != nil || !narrowed {
		return err
	}
	return event.Record(tx, api.Event{
		Kind: "settings_stored", NodeID: id, Message: "inherited the inventory scope of " + previous.name,
	})
}

// limitScope narrows the scope of a cluster that has no inventory yet, and reports
// whether that changed it.
func limitScope(tx *store.Tx, id string, limit api.Settings) (narrowed bool, err error) {
	c, err := loadCluster(tx, id)
	if err != nil {
		return false, err
	}
	settings := narrowScope(c.settings, limit)
	if settings.InventoryScope(api.KubeTierWorkloads).Equal(c.settings.InventoryScope(api.KubeTierWorkloads)) {
		return false, nil
	}
	if err := settings.Validate(); err != nil { // the lists may have grown too long
		return false, err
	}
	node.Invalidate(tx, id)
	if _, err := tx.Exec(`UPDATE nodes SET settings = $2 WHERE id = $1`, id, store.JSON(settings)); err != nil {
		return false, fmt.Errorf("store inventory scope: %w", err)
	}
	return true, nil
}

// narrowScope returns s with the intersection of its scope and that of limit.
func narrowScope(s, limit api.Settings) api.Settings {
	s.Tier = s.EffectiveTier(limit.Tier)
	s.PausedCollectors = union(s.PausedCollectors, limit.PausedCollectors)
	s.ExcludedNamespaces = union(s.ExcludedNamespaces, limit.ExcludedNamespaces)
	return s
}

func union[S ~string](a, b []S) []S {
	all := slices.Concat(a, b)
	slices.Sort(all)
	return slices.Compact(all)
}

// addHelmCommand adds the Helm install command, and any warnings about it, to the
// response that creates a cluster's join token. If replacedID is not empty, the command
// also works if the Helm release already exists.
func (s *Service) addHelmCommand(tx *store.Tx, res *api.CreatedJoinToken, replacedID string) error {
	install := helm.Install{
		Namespace: res.Kubernetes.Namespace, Release: res.Kubernetes.Release, Tier: *res.Kubernetes.Tier,
		ServerURL: res.URL, CASHA256: res.CASHA256, Token: res.Token, Upgrade: replacedID != "",
	}
	args := s.kubeAgent.Command(install)
	for i, arg := range args {
		args[i] = shellQuote(arg)
	}
	res.Command = strings.Join(args, " ")
	res.Warnings = append(res.Warnings, s.kubeAgent.Warnings(install)...)

	replaced, err := loadCluster(tx, replacedID)
	if err != nil {
		return err
	}
	// A compromised agent could name the release of another application.
	if install.Release == replaced.info.Release && install.Release != api.DefaultKubeRelease {
		res.Warnings = append(res.Warnings, fmt.Sprintf("the command overwrites the Helm release %s, which the "+
			"previous agent reported as its own; confirm that with `helm list -n %s`",
			install.Release, install.Namespace))
	}

	c, err := loadCluster(tx, res.NodeID)
	if tier := c.settings.Tier; tier != nil && *tier < install.Tier {
		res.Warnings = append(res.Warnings, fmt.Sprintf("the cluster inherits access tier %d from the one that "+
			"it replaces; to raise the tier after it has joined, use `beckon cluster update`", *tier))
	}
	return err
}
