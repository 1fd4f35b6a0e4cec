package app

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/fault"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/command"
	"github.com/beckon-fleet/beckon/server/internal/deployment"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/revision"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// A drafter prepares the content of a new revision. It runs in the transaction
// that stores the revision, so it cannot overwrite a concurrent change.
type drafter func(*store.Tx) (draft, error)

// Deploy implements [api.DeployApp].
func (s *Service) Deploy(ctx context.Context, req api.DeployAppRequest) (api.DeployAppResponse, error) {
	prepare, err := s.deployDrafter(ctx, req)
	if err != nil {
		return api.DeployAppResponse{}, err
	}
	return s.deploy(ctx, req.WriteOptions, prepare)
}

// deployDrafter does the slow parts of a deploy outside any transaction: it
// parses the definition and resolves image tags.
func (s *Service) deployDrafter(ctx context.Context, req api.DeployAppRequest) (drafter, error) {
	var a record
	err := s.cfg.Store.View(ctx, func(tx *store.Tx) (err error) {
		a, err = findForChange(tx, req.App, req.HasSpec())
		return err
	})
	if err != nil {
		return nil, err
	}
	def, err := parseDefinition(ctx, a.Name, req.AppDefinition)
	if err != nil {
		return nil, err
	}
	resolved := *cmp.Or(def.spec, &a.Spec)
	digests, warnings := s.cfg.Images.Resolve(ctx, resolved)
	def.warnings = append(def.warnings, warnings...)
	return func(tx *store.Tx) (draft, error) {
		d, err := s.draftDefinition(tx, req.App, def)
		d.Digests, d.fileConflicts = maps.Clone(digests), req.FileConflicts
		// The stored spec may have changed while its tags were being resolved.
		maps.DeleteFunc(d.Digests, func(name, _ string) bool {
			before, now := resolved.Services[name], d.Spec.Services[name]
			return before.Image != now.Image || before.PullPolicy != now.PullPolicy
		})
		return d, err
	}, nil
}

// deploy atomically creates a revision and deploys it on every selected node,
// then waits for the results if the request asks for that.
func (s *Service) deploy(
	ctx context.Context, opts api.WriteOptions, prepare drafter,
) (res api.DeployAppResponse, err error) {
	_, err = s.queueAndWait(ctx, opts, func(tx *store.Tx) (commandIDs []string, err error) {
		rel, err := s.createRelease(tx, prepare)
		if err != nil {
			return nil, err
		}
		res = api.DeployAppResponse{
			Revision: rel.revision.Number, RestoredRevision: rel.revision.Restored,
			Warnings: rel.plan.Warnings, WaitApplied: opts.Wait > 0,
		}
		for _, n := range rel.nodes {
			d, err := s.deployOnNode(tx, rel.revision, n)
			if err != nil {
				return nil, err
			}
			res.Items, commandIDs = append(res.Items, d), append(commandIDs, d.CommandID)
		}
		return commandIDs, pruneRevisions(tx, rel.revision.AppID, rel.revision.App)
	})
	if err != nil {
		return api.DeployAppResponse{}, err
	}
	// Finish even if the client has disconnected, because the response may be
	// stored for an idempotent retry.
	err = s.cfg.Store.View(context.WithoutCancel(ctx), func(tx *store.Tx) (err error) {
		for i := 0; i < len(res.Items) && err == nil; i++ {
			res.Items[i], err = s.getDeployment(tx, res.Items[i].ID)
		}
		return err
	})
	return res, err
}

// release is a stored revision, the nodes that are able to run it, and its
// predicted effect on them.
type release struct {
	revision revision.Revision
	nodes    []node.Row
	plan     api.Plan
}

// createRelease does everything that a deploy does, except queue commands.
func (s *Service) createRelease(tx *store.Tx, prepare drafter) (rel release, err error) {
	d, err := prepare(tx)
	if err != nil {
		return rel, err
	}
	if rel.nodes, err = selectNodes(tx, d.app.Placement); err != nil {
		return rel, err
	}
	if rel.revision, err = s.createRevision(tx, &d); err != nil {
		return rel, err
	}
	if err := s.checkNodes(tx, rel.revision, rel.nodes); err != nil {
		return rel, err
	}
	rel.plan, err = s.buildPlan(tx, d, rel.nodes)
	return rel, err
}

// createRevision makes a draft the app's spec and latest revision.
func (s *Service) createRevision(tx *store.Tx, d *draft) (r revision.Revision, err error) {
	a := &d.app
	a.Revision, a.undeployed = a.Revision+1, false
	if err := s.save(tx, a, d.Spec); err != nil {
		return r, err
	}
	id := tx.NewID("rev")
	if d.Secrets == nil {
		d.Secrets, err = s.cfg.Secrets.Pin(tx, id, a.Name, d.Spec.SecretSets())
	} else {
		err = s.cfg.Secrets.PinVersions(tx, id, a.Name, d.Secrets)
	}
	if err != nil {
		return r, err
	}
	r = revision.Revision{
		ID: id, AppID: a.ID, App: a.Name, Number: a.Revision, Digests: d.Digests, Secrets: d.Secrets,
		ImagesFrom: d.imagesFrom, Restored: d.restored, FileConflicts: d.fileConflicts,
		CreatedBy: auth.OperatorFrom(tx.CallerContext()).DisplayName(), CreatedAt: tx.Now,
	}
	if err := s.cfg.Revisions.Create(tx, &r, d.Spec); err != nil {
		return r, err
	}
	if err := s.cfg.checkAckSize(tx, r); err != nil {
		return r, err
	}
	auditSpec(tx, fmt.Sprintf("revision %d of %s", r.Number, a.Name), d.Spec, r.Secrets)
	if d.restored > 0 {
		message := fmt.Sprintf("rolled back %s to revision %d", a.Name, d.restored)
		err = a.recordEvent(tx, "app_rolled_back", message)
	} else if d.updatesApp {
		err = a.recordEvent(tx, "app_stored", a.Name)
	}
	return r, err
}

// checkNodes returns an error unless the caller can deploy r on every node.
func (s *Service) checkNodes(tx *store.Tx, r revision.Revision, nodes []node.Row) error {
	payload, err := json.Marshal(deployPayload(r, tx.NewID("dep")))
	if err != nil {
		return fmt.Errorf("encode payload: %w", err)
	}
	requirements := api.Deploy.Requirements(payload)
	for _, n := range nodes {
		if err := s.commands.CheckNode(n, requirements); err != nil {
			return err
		}
		if err := authorizeLeftovers(tx, r.App, n.ID); err != nil {
			return err
		}
		if len(r.Secrets) > 0 {
			if _, err := node.EncryptionKey(tx, n.ID, ""); err != nil {
				return err
			}
		}
	}
	return nil
}

func deployPayload(r revision.Revision, deploymentID string) api.DeployPayload {
	p := api.DeployPayload{
		DeploymentID: deploymentID, AppID: r.AppID, App: r.App, Revision: r.Number,
		Spec: r.Redacted, RevisionSHA256: r.SHA256, HostAccess: r.HostAccess,
		Images: map[string]api.NodeImage{}, ExactImages: r.ImagesFrom != "",
		FileConflicts: r.FileConflicts, KeepStopped: r.IsEnvUpdate(), RequireVolumes: r.ImagesFrom != "",
	}
	for service, digest := range r.Digests {
		p.Images[service] = api.NodeImage{Digest: digest}
	}
	return p
}

// deployOnNode creates a deployment of a stored revision and queues its command.
// It returns the IDs of both.
func (s *Service) deployOnNode(tx *store.Tx, r revision.Revision, n node.Row) (d api.Deployment, err error) {
	p := deployPayload(r, tx.NewID("dep"))
	if r.ImagesFrom != "" {
		own, err := deployment.Images(tx, r.ImagesFrom, n.ID)
		if err != nil {
			return d, err
		}
		maps.Copy(p.Images, own)
	}
	d = api.Deployment{ID: p.DeploymentID, NodeID: n.ID, Images: p.Images}
	if d.CommandID, err = command.Enqueue(tx, s.commands, n, api.Deploy, p); err != nil {
		return d, err
	}
	if err := deployment.Create(tx, r, d); err != nil {
		return d, err
	}
	return d, event.Record(tx, api.Event{
		Kind: "deployment_waiting", NodeID: n.ID, AppID: r.AppID, App: r.App, Subject: d.ID,
		Message: fmt.Sprintf("revision %d on %s", r.Number, n.Name),
	})
}

// queueAndWait runs the request's transaction, which returns the IDs of the
// commands that it queued, and waits up to opts.Wait for them to finish.
func (s *Service) queueAndWait(
	ctx context.Context, opts api.WriteOptions, queue func(*store.Tx) ([]string, error),
) (res api.AppCommands, err error) {
	var ids []string
	err = s.cfg.Store.Mutate(ctx, func(tx *store.Tx) (err error) {
		ids, err = queue(tx)
		return err
	})
	if err != nil {
		return res, err
	}
	fault.At("stored")
	res.WaitApplied = opts.Wait > 0
	res.Items, err = s.commands.Await(ctx, ids, opts.Wait.Duration())
	return res, err
}
