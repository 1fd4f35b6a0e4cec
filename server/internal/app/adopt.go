package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/controller"
	"github.com/beckon-fleet/beckon/server/internal/deployment"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/idempotency"
	"github.com/beckon-fleet/beckon/server/internal/ingress"
	"github.com/beckon-fleet/beckon/server/internal/revision"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Adopt implements [api.AdoptOrphan]. It creates a deployment record for an orphan: a
// deployment that a node reports but the server has no record of, for example after a
// restore from an older backup. The spec comes from the orphan's recovery data, an
// encrypted copy of the revision that the node stores but cannot forge. Adopt returns
// [api.SpecUnknown] if there is no valid recovery data. See PROTOCOL.md, "Orphans".
func (s *Service) Adopt(ctx context.Context, req api.AdoptOrphanRequest) (res api.Deployment, err error) {
	err = idempotency.Mutate(ctx, s.cfg.Store, &res, func(tx *store.Tx) error {
		o, err := getOrphan(tx, req.ID)
		if err != nil {
			return err
		}
		a, _, err := findAppAndNodeForChange(tx, o.App, o.NodeID)
		if err != nil {
			return err
		}
		if err := checkAdoptable(tx, o); err != nil {
			return err
		}
		if err := s.adopt(tx, a, o); err != nil {
			return err
		}
		if err := s.cfg.Ingress.DeploymentsChanged(tx, o.NodeID); err != nil {
			return err
		}
		res, err = s.getDeployment(tx, o.ID)
		return err
	})
	return res, err
}

func checkAdoptable(tx *store.Tx, o api.Orphan) error {
	if o.Spec == nil {
		return api.Errorf(api.SpecUnknown, "node %s has no valid recovery data for %s; "+
			"deploy the app to that node again, or remove the orphan", o.Node, o.App)
	}
	d, err := deployment.Get(tx, o.ID)
	if d.NodeActive && d.NodeID != o.NodeID {
		return api.Errorf(api.Invalid, "the orphan was deployed to node %s, which is still active; "+
			"revoke that node first, or deploy the app to %s", d.Node, o.Node)
	}
	return ignoreNotFound(err)
}

func (s *Service) adopt(tx *store.Tx, a appRecord, o api.Orphan) error {
	var data []byte
	change := deployment.Change{State: o.State, Message: o.Message, Instances: o.Instances}
	err := tx.QueryRow(`DELETE FROM orphans WHERE id = $1 RETURNING recovery_data, images`, o.ID).
		Scan(store.JSON(&data), store.JSON(&change.Images))
	if err != nil {
		return fmt.Errorf("delete orphan: %w", err)
	}
	recovery, err := s.cfg.Revisions.OpenRecovery(tx, o.ID, data)
	if err != nil {
		return fmt.Errorf("open recovery data: %w", err)
	}
	if recovery.Placement.Node != "" {
		recovery.Placement.Node = o.Node // the node may have rejoined under another name
	}
	r, err := revision.Get(tx, recovery.Revision.ID)
	if errors.Is(err, api.NotFound) {
		r, change.Warnings, err = s.recoverRevision(tx, a, recovery)
	}
	if err == nil {
		err = s.adoptRoutes(tx, r, &change)
	}
	if err != nil {
		return err
	}
	auditSpec(tx, fmt.Sprintf("revision %d of %s", r.Number, r.App), recovery.Spec, r.Secrets)
	tx.MarkChanged(store.Apps, r.AppID)
	_, err = tx.Exec(`UPDATE apps SET removing = FALSE, revision = $2 WHERE id = $1`,
		r.AppID, max(a.Revision, r.Number))
	if err != nil {
		return fmt.Errorf("update app: %w", err)
	}
	// The stored rollouts are older than the adopted revision, and the server does not
	// know whether that revision's rollout succeeded. It is not safe to deploy either
	// revision to the other nodes, so stop updating them until the next deploy.
	if r.Number > a.Revision {
		if err := controller.Suspend(tx, r.AppID, api.RolloutSuperseded, "a newer revision was adopted"); err != nil {
			return err
		}
	}
	err = event.Record(tx, api.Event{
		Kind: "orphan_adopted", NodeID: o.NodeID, AppID: r.AppID, App: r.App, Subject: o.ID,
		Message: fmt.Sprintf("adopted as revision %d of %s", r.Number, r.App),
	})
	if err != nil {
		return err
	}
	if err := deployment.Create(tx, r, api.Deployment{ID: o.ID, NodeID: o.NodeID}, nil); err != nil {
		return err
	}
	d, err := deployment.Get(tx, o.ID)
	if err != nil {
		return err
	}
	return deployment.Update(tx, d, change)
}

// adoptRoutes reserves the routes of an adopted revision for its app. A certificate
// that was lost in a server restore only causes a warning.
func (s *Service) adoptRoutes(tx *store.Tx, r revision.Revision, change *deployment.Change) error {
	warnings, err := s.cfg.Ingress.Claim(tx, r)
	if err != nil {
		return err
	}
	if _, err = ingress.CheckCertificates(tx, r.Redacted.Routes(r.App)); errors.Is(err, api.Invalid) {
		warnings, err = append(warnings, api.AsError(err).Detail), nil
	}
	change.Warnings = append(change.Warnings, warnings...)
	return err
}

// recoverRevision stores a revision that the server had lost, and creates its app
// if necessary. The revision gets a new number if another revision now has its
// original number. It becomes the app's spec unless the app was changed more
// recently.
//
// A running app does not need the server's copy of its files and secret versions,
// so missing ones only cause warnings.
func (s *Service) recoverRevision(
	tx *store.Tx, a appRecord, recovery revision.Recovery,
) (r revision.Revision, warnings []string, err error) {
	r, spec := recovery.Revision, recovery.Spec
	history, err := revision.List(tx, a.ID)
	if err != nil {
		return r, nil, err
	}
	if _, taken := history.Number(r.Number); taken {
		r.Number = a.Revision + 1
	}
	if err := reacquireFiles(tx, a.Name, spec); errors.Is(err, api.FileMissing) {
		warnings = append(warnings, api.AsError(err).Detail)
	} else if err != nil {
		return r, nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(r.Secrets)) {
		err := s.pinRecoveredSet(tx, recovery, name)
		if cause, ok := errors.AsType[*api.Error](err); ok && cause.NextAction() == api.ActionGiveUp {
			warnings = append(warnings, cause.Detail)
			delete(r.Secrets, name) // the version number may be reused for other values
		} else if err != nil {
			return r, nil, err
		}
	}
	a.ID = cmp.Or(a.ID, r.AppID)
	switch {
	case r.Number <= a.Revision:
	case a.UpdatedAt.After(r.CreatedAt):
		// Keep the newer spec, and mark the app as having undeployed changes.
		_, err = tx.Exec(`UPDATE apps SET undeployed = TRUE WHERE id = $1`, a.ID)
	default:
		err = s.recoverApp(tx, a, recovery)
	}
	if err != nil {
		return r, nil, err
	}
	r.AppID, r.Succeeded = a.ID, true
	err = s.cfg.Revisions.Create(tx, &r, spec)
	return r, warnings, err
}

// pinRecoveredSet pins the version of a secret set that a recovered revision
// uses. It returns [api.SecretMissing] unless that version has the same values
// as when the revision was deployed.
func (s *Service) pinRecoveredSet(tx *store.Tx, recovery revision.Recovery, name string) error {
	r := recovery.Revision
	fingerprint, err := s.cfg.Secrets.Fingerprint(tx, name, r.Secrets[name])
	if err != nil {
		return err
	}
	if fingerprint != recovery.SecretFingerprints[name] {
		return secretValuesLost(r.App, name)
	}
	return s.cfg.Secrets.PinVersions(tx, r.ID, r.App, map[string]int64{name: r.Secrets[name]})
}

func secretValuesLost(appName, set string) error {
	return api.Errorf(api.SecretMissing,
		"the server no longer has the values of secret set %s that the adopted revision used; "+
			"check the set, then run `beckon deploy %s` to use its current values", set, appName)
}

// recoverApp restores an app's spec and placement. It sets the app's update time to
// the revision's creation time, so that the newest revision becomes the app's spec
// regardless of the order in which orphans are adopted.
func (s *Service) recoverApp(tx *store.Tx, a appRecord, recovery revision.Recovery) error {
	a.Placement, a.Rollout, a.specChanged = recovery.Placement, recovery.Rollout, false
	a.sourceByAdmin = false
	if _, err := s.cancelBuilds(tx, a.Name, "a newer revision was adopted"); err != nil {
		return err
	}
	if err := s.save(tx, &a, recovery.Spec); err != nil {
		return err
	}
	_, err := tx.Exec(`
		UPDATE apps SET updated_at = $2, created_at = CASE WHEN created_at > $2 THEN $2 ELSE created_at END
		WHERE id = $1`, a.ID, recovery.Revision.CreatedAt.UnixMilli())
	if err != nil {
		return fmt.Errorf("update app: %w", err)
	}
	return a.recordEvent(tx, "app_stored", a.Name)
}
