package controller

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/command"
	"github.com/beckon-fleet/beckon/server/internal/dbrecord"
	"github.com/beckon-fleet/beckon/server/internal/deployment"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/revision"
	"github.com/beckon-fleet/beckon/server/internal/rollout"
	"github.com/beckon-fleet/beckon/server/internal/scheduler"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/trace"
)

// Priorities determine the order in which a rollout updates nodes. Nodes affected
// by an earlier, incomplete rollout go first, so that they are repaired before any
// other node is put at risk.
const (
	priorityDeploying = iota
	priorityUnstable  // runs a revision whose rollout did not complete
	priorityNormal
	priorityLateJoiner // was selected after the rollout began
)

// Selection is the outcome of scheduling a new revision.
type Selection struct {
	Nodes      []node.Row      // nodes that will get the revision, sorted by name
	Selected   map[string]bool // by node ID; includes ineligible nodes that keep the app
	Restricted []string        // IDs of the nodes in Nodes where only admins may deploy over the app's data
	Warnings   []string

	target   target
	appNodes []appNode // appNodes[i] describes Nodes[i]
}

// Platforms returns the distinct container platforms of s.Nodes, sorted.
func (s Selection) Platforms() (platforms []string) {
	for _, n := range s.appNodes {
		if p := scheduler.NormalizePlatform(n.Arch); p != "" && !slices.Contains(platforms, p) {
			platforms = append(platforms, p)
		}
	}
	slices.Sort(platforms)
	return platforms
}

// Select chooses the nodes for a revision on behalf of the calling operator. It
// returns [api.NoNodeMatches] or [api.NoEligibleNode] if there are none, or the
// error from [command.Service.CheckNode] if p specifies a single node.
func (c *Controller) Select(tx *store.Tx, r revision.Revision, p api.Placement) (s Selection, err error) {
	operator := auth.OperatorFrom(tx.CallerContext())
	s.target, err = newTarget(r, params{
		Placement: p, Admin: operator.Scope.Includes(api.ScopeAdmin), Operator: cmp.Or(operator.Name, operator.ID),
		Trace: trace.FromContext(tx.CallerContext()),
	})
	if err != nil {
		return s, err
	}
	databases, err := dbrecord.ResolveLinks(tx, r.App, r.Redacted)
	for _, db := range databases {
		s.target.DatabaseNode = db.NodeID
		if db.State == api.DatabaseStopped {
			s.Warnings = append(s.Warnings,
				fmt.Sprintf("database %s is stopped; start it with `beckon db start %[1]s`", db.Name))
		}
	}
	var ids []string
	if err == nil && p.Node != "" {
		s.target.Placement.Node, err = c.checkNamedNode(tx, s.target)
		ids = []string{s.target.Placement.Node}
	}
	if err != nil {
		return s, err
	}
	nodes, err := c.loadAppNodes(tx, r.App, ids...)
	if err == nil && p.Count > 0 {
		err = addLoad(tx, nodes)
	}
	if err != nil {
		return s, err
	}
	decisions := s.target.schedule(nodes)
	s.Selected = map[string]bool{}
	var ineligible []scheduler.Decision
	var untrusted []string // names of nodes whose volumes a non-admin token could have written
	for i, d := range decisions {
		s.Selected[d.NodeID] = d.Selected
		if d.Eligible {
			s.Nodes, s.appNodes = append(s.Nodes, nodes[i].row()), append(s.appNodes, nodes[i])
			if nodes[i].hostAccess {
				s.Restricted = append(s.Restricted, d.NodeID)
			} else if nodes[i].hasVolumes && r.HostAccess {
				untrusted = append(untrusted, nodes[i].Name)
			}
		} else if d.Selected || d.Matches && p.Count == 0 {
			ineligible = append(ineligible, d)
		}
	}
	if len(untrusted) > 0 {
		s.Warnings = append(s.Warnings, fmt.Sprintf("the volumes of %s on %s were written without host access, "+
			"so any token that could deploy the app may have changed them; to start without them, use a new app name",
			r.App, api.Abbreviate(untrusted)))
	}
	if len(ineligible) > 0 {
		s.Warnings = append(s.Warnings,
			"some matching nodes are left out until they become eligible. "+scheduler.Summarize(ineligible))
	}
	if len(s.Nodes) < p.Count {
		s.Warnings = append(s.Warnings, fmt.Sprintf(
			"only %d of the %d requested nodes can run the app; see `beckon app placement %s`",
			len(s.Nodes), p.Count, r.App))
	}
	return s, scheduler.Unschedulable(s.target.schedulerApp(), decisions)
}

// checkNamedNode returns the ID of the node in t.Placement.Node, or an error if
// that node cannot accept the deploy.
func (c *Controller) checkNamedNode(tx *store.Tx, t target) (string, error) {
	n, err := node.Find(tx, t.Placement.Node)
	if err == nil {
		err = c.cfg.Commands.CheckNode(n, t.requirements)
	}
	if err == nil && len(t.revision.Secrets) > 0 {
		_, err = node.EncryptionKey(tx, n.ID, "")
	}
	return n.ID, err
}

func (c *Controller) loadAppNodes(tx *store.Tx, appName string, ids ...string) ([]appNode, error) {
	f, err := c.loadFleet(tx, ids...)
	if err != nil {
		return nil, err
	}
	all, err := observe(tx, appName, ids...)
	if err != nil {
		return nil, err
	}
	return f.appNodes(all), nil
}

// Begin creates the rollout of a revision, queues its first commands and returns
// its ID. It supersedes the app's unfinished rollout. The selection may come from an
// earlier transaction, for a revision with the same content.
func (c *Controller) Begin(
	tx *store.Tx, r revision.Revision, s Selection, policy api.RolloutPolicy,
) (string, error) {
	s.target.revision = r
	if s.target.Placement.Node != "" {
		if _, err := c.checkNamedNode(tx, s.target); err != nil {
			return "", err
		}
	}
	s.target.Rollout = rollout.Rollout{Policy: policy, Size: len(s.appNodes)}
	return c.begin(tx, s.target, s.appNodes)
}

func (c *Controller) begin(tx *store.Tx, t target, nodes []appNode) (id string, err error) {
	r := t.revision
	t.SubjectID, t.Subject, t.VersionID, t.Version = r.AppID, r.App, r.ID, r.Number
	if t.Params, err = json.Marshal(t.params); err != nil {
		return "", fmt.Errorf("encode rollout: %w", err)
	}
	stable, err := rollout.LastCompleted(tx, r.AppID)
	if err != nil {
		return "", err
	}
	t.Kind = api.RolloutOfApp
	if err := rollout.Create(tx, &t.Rollout); err != nil {
		return "", err
	}
	type group struct {
		state    api.RolloutNodeState
		priority int
	}
	groups := map[group][]string{}
	for _, n := range nodes {
		g := group{t.initialMember(n, scheduler.Decision{Eligible: true}, t.userInitiated()).State, priorityNormal}
		if n.deployingID != "" {
			g.priority = priorityDeploying
		} else if n.revision > stable.Version {
			g.priority = priorityUnstable
		}
		groups[g] = append(groups[g], n.ID)
	}
	for g, ids := range groups {
		if err := t.Add(tx, g.state, g.priority, ids...); err != nil {
			return "", err
		}
	}
	return t.ID, c.takeFirstStep(tx, t.Rollout)
}

// takeFirstStep advances a rollout that was just created or resumed. It does so in tx,
// instead of waiting for the controller's loop.
func (c *Controller) takeFirstStep(tx *store.Tx, r rollout.Rollout) error {
	t, err := loadTarget(tx, r)
	// A rollout starts a stopped app, unless it only changes environment variables or
	// is an automatic rollback.
	if err == nil && !t.revision.IsEnvUpdate() && r.RollbackOf == 0 {
		err = c.SetStopped(tx, r.SubjectID, false)
	}
	if err != nil {
		return err
	}
	tx.AfterCommit(c.Wake)
	_, err = rollout.Step(tx, r.ID, driver{c})
	return err
}

// driver implements [rolloutDriver] for apps.
type driver struct{ *Controller }

// Start implements [rollout.Driver].
func (c driver) Start(tx *store.Tx, r rollout.Rollout, ids []string) (members []rollout.Member, err error) {
	t, err := loadTarget(tx, r)
	if err != nil {
		return nil, err
	}
	nodes, err := c.loadAppNodes(tx, r.Subject, ids...)
	if err != nil {
		return nil, err
	}
	// Deploys started by earlier rollouts or by the convergence (reconciliation) loop
	// count toward max_parallel.
	updating := 0
	if t.Placement.Node == "" && t.Policy.MaxParallel != "100%" {
		if updating, err = deployment.CountUpdatingNodes(tx, r.Subject); err != nil {
			return nil, err
		}
	}
	active := map[string]bool{}
	for _, n := range nodes {
		active[n.ID] = true
		// The scheduler has already selected this node. Only recheck its eligibility.
		m := t.initialMember(n, t.schedule([]appNode{n})[0], t.userInitiated())
		if m.State == api.RolloutNodePending {
			if n.deployingID == "" {
				if updating >= r.MaxParallel() {
					continue
				}
				updating++
			}
			m.State = api.RolloutNodeUpdating
			m.TaskID, err = c.deploy(tx, t, n)
			if cause, ok := errors.AsType[*api.Error](err); ok && r.Batches > 1 {
				m.State, m.Message = api.RolloutNodeFailed, cause.Detail
			} else if err != nil {
				return nil, err
			}
		}
		members = append(members, m)
	}
	for _, id := range ids {
		if !active[id] {
			members = append(members, notSelected(id))
		}
	}
	return members, nil
}

// CanRollBack implements [rollout.Driver]. A revision from a backup is not a safe
// target until an operator has reviewed the restore.
func (c driver) CanRollBack(tx *store.Tx, r rollout.Rollout) (bool, error) {
	d, err := loadDesired(tx, r.SubjectID)
	return d.stable.ID != "" && !d.fleetPaused, err
}

// RollBack implements [rollout.Driver]. If the failed rollout added the app to
// nodes that the earlier placement does not select, convergence removes it from
// them later.
func (c driver) RollBack(tx *store.Tx, r rollout.Rollout) (string, error) {
	d, err := loadDesired(tx, r.SubjectID)
	if err != nil {
		return "", err
	}
	nodes, err := c.loadAppNodes(tx, d.name)
	if err != nil {
		return "", err
	}
	t := d.stable
	var affected []appNode
	for i, decision := range t.schedule(nodes) {
		n := nodes[i]
		if decision.Selected && d.rollbackReverts(r.Version, max(n.revision, n.deployingRevision)) {
			affected = append(affected, n)
		}
	}
	t.Admin = t.Admin || d.next.Admin // r may have restricted the app's volumes to admins
	t.Trace = d.next.Trace
	t.Rollout = rollout.Rollout{Size: r.Size, RollbackOf: r.Version, Policy: r.Policy.Merge(api.RolloutPolicy{
		Canary: new(0), MinHealthyS: new(0), OnFailure: api.OnFailurePause,
	})}
	return c.begin(tx, t, affected)
}

// DeployExpired is called before a deployment fails because its command expired at
// the given time. If that was a minute or more ago, the server was probably down,
// so the rollout retries the node. A deploy to a named node is never retried.
func DeployExpired(tx *store.Tx, d deployment.Row, at time.Time) error {
	if tx.Now.Sub(at) < time.Minute {
		return nil
	}
	app, err := loadDesired(tx, d.AppID)
	if err != nil || !app.next.Open() || app.next.Placement.Node != "" {
		return err
	}
	return rollout.Withdraw(tx, d.NodeID, d.ID, api.RolloutNodePending)
}

func deployPayload(r revision.Revision, deploymentID string) api.DeployPayload {
	p := api.DeployPayload{
		DeploymentID: deploymentID, AppID: r.AppID, App: r.App, Revision: r.Number,
		Spec: r.ForNodes(r.Redacted), RevisionSHA256: r.SHA256, HostAccess: r.HostAccess,
		Images: map[string]api.NodeImage{}, ExactImages: r.ImageRevisionID != "",
		FileConflicts: r.FileConflicts, KeepStopped: r.IsEnvUpdate(), RequireVolumes: r.ImageRevisionID != "",
	}
	for service, digest := range r.Digests {
		p.Images[service] = api.NodeImage{Digest: digest}
	}
	return p
}

// deploy creates a deployment of t's revision, queues its command and returns the
// deployment's ID.
func (c *Controller) deploy(tx *store.Tx, t target, n appNode) (id string, err error) {
	r := t.revision
	p := deployPayload(r, tx.NewID("dep"))
	if p.NodeValues, err = r.Redacted.ResolveNodeEnv(n.ID, n.Name, n.Labels); err != nil {
		return "", err
	}
	p.KeepStopped = p.KeepStopped || t.keepStopped || t.RollbackOf > 0
	sources := []string{r.ImageRevisionID}
	if n.revision >= r.Number { // an image tag may have moved since the node first ran r
		sources, p.ExactImages, p.RequireVolumes = append(sources, r.ID), true, true
	}
	for _, source := range sources {
		if source == "" {
			continue
		}
		pinned, err := deployment.Images(tx, source, n.ID)
		if err != nil {
			return "", err
		}
		maps.Copy(p.Images, pinned)
	}
	// Only the server resolves images in its registry, so ignore any digest that the
	// node has reported.
	for service := range r.Images {
		p.Images[service] = api.NodeImage{ID: p.Images[service].ID, Digest: r.Digests[service]}
	}
	d := api.Deployment{ID: p.DeploymentID, NodeID: n.ID, Images: p.Images}
	if d.CommandID, err = command.EnqueueFor(tx, c.cfg.Commands, t.origin(), n.row(), api.Deploy, p); err != nil {
		return "", err
	}
	if err := deployment.Create(tx, r, d, p.NodeValues); err != nil {
		return "", err
	}
	if r.Redacted.UsesIngress() {
		if err := c.cfg.Ingress.DeploymentsChanged(tx, n.ID); err != nil {
			return "", err
		}
	}
	return d.ID, event.Record(tx, api.Event{
		Kind: "deployment_waiting", NodeID: n.ID, AppID: r.AppID, App: r.App, Subject: d.ID,
		Message: fmt.Sprintf("revision %d on %s", r.Number, n.Name),
	})
}
