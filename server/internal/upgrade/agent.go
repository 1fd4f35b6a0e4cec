package upgrade

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/rollout"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Fetch implements [api.GetUpgrade]. It returns the calling node's signed
// [api.UpgradeDocument], which contains the version to upgrade to, if any. Its
// sequence number exceeds req.After even if the server was restored from a backup.
// Fetch writes to the database only if the node has an unfinished upgrade request.
func (s *Service) Fetch(ctx context.Context, req api.DocumentRequest) (e api.Envelope, err error) {
	caller := auth.CallerFrom(ctx)
	s.recordContact(caller)
	var document api.UpgradeDocument
	var current request
	readCursor := func(tx *store.Tx) error {
		return tx.QueryRow(`SELECT upgrade_cursor FROM nodes WHERE id = $1`, caller.Node).Scan(&document.Cursor)
	}
	err = s.cfg.Store.View(ctx, func(tx *store.Tx) (err error) {
		if err := readCursor(tx); err != nil {
			return err
		}
		current, err = findRequest(tx, caller.Node)
		return err
	})
	if err == nil && current.unfinished() {
		err = s.cfg.Store.Update(ctx, func(tx *store.Tx) (err error) {
			// Read the cursor (the document's change counter) first, so that the
			// agent fetches again after any change.
			if err := readCursor(tx); err != nil {
				return err
			}
			document.Desired, err = s.deliver(tx, caller)
			return err
		})
	}
	if err != nil {
		return e, fmt.Errorf("read upgrade document: %w", err)
	}
	data, err := json.Marshal(document)
	if err != nil {
		return e, fmt.Errorf("encode upgrade document: %w", err)
	}
	seq := max(s.cfg.Clock().UnixMilli(), req.After+1)
	return s.cfg.Authority.Signer().Sign(seal.TagUpgrade, caller.Node, seq, data), nil
}

// deliver returns the request that the caller should carry out, if any, and marks it
// as delivered. A request may have waited for months or come from a backup, so it
// is checked again, this time against the version that the agent itself reports.
func (s *Service) deliver(tx *store.Tx, caller auth.Caller) (*api.DesiredVersion, error) {
	n, err := s.loadNode(tx, caller.Node)
	if err != nil || !n.request.unfinished() {
		return nil, err
	}
	r, err := rollout.Get(tx, n.request.rolloutID)
	if err != nil {
		return nil, err
	}
	if held, err := r.Held(tx); err != nil || held {
		return nil, err
	}
	t, err := loadTarget(tx, r)
	if err != nil {
		return nil, err
	}
	n.AgentVersion = cmp.Or(normalizeVersion(caller.Version), n.AgentVersion)
	if _, session := s.cfg.Nodes.Hello(n.ID); session != caller.Session {
		n.Hello = nil // the system information is from an earlier agent process
	}
	if reason := t.withdrawReason(n); reason != "" {
		return nil, s.skipAndOfferSlot(tx, r, n.request, reason)
	}
	// A completed rollout starts no more batches, so enforce max_parallel here.
	if !n.request.delivered && r.State == api.RolloutCompleted {
		if free, err := freeSlots(tx, r); err != nil || free == 0 {
			return nil, err
		}
	}
	if !n.request.delivered {
		marked, err := tx.ExecAffected(`UPDATE node_upgrades SET delivered = TRUE, updated_at = $5`+whereUnchanged,
			n.request.whereArgs(tx.Now.UnixMilli())...)
		if err != nil || !marked {
			return nil, err
		}
	}
	return &api.DesiredVersion{ID: n.request.id, Version: t.version, Binaries: t.binaries}, nil
}

// withdrawReason returns why the request of n must be canceled, or "".
func (t target) withdrawReason(n nodeInfo) string {
	if n.request.delivered {
		return t.obsoleteReason(n)
	}
	return t.skipReason(n)
}

// maxMessageBytes limits the message of a report.
const maxMessageBytes = 4 << 10

// Report implements [api.PostUpgradeReport].
func (s *Service) Report(ctx context.Context, report api.UpgradeReport) (api.UpgradeReportResponse, error) {
	caller := auth.CallerFrom(ctx)
	s.recordContact(caller)
	err := s.cfg.Store.Update(ctx, func(tx *store.Tx) error {
		req, err := findRequest(tx, caller.Node)
		if err != nil || req.id == "" || req.id != report.ID {
			return err
		}
		state, message := report.State, api.Truncate(report.Message, maxMessageBytes)
		if running := normalizeVersion(report.RunningVersion); state == api.UpgradeSucceeded && running != req.version {
			state = api.UpgradeFailed
			message = fmt.Sprintf("the agent reported success, but runs version %q", api.Truncate(running, 64))
		}
		if !supersedes(state, req.state) || state == req.state && message == req.message {
			return nil
		}
		if !req.delivered { // a server restore cleared the flag
			if _, err := tx.Exec(`UPDATE node_upgrades SET delivered = TRUE`+whereUnchanged,
				req.whereArgs()...); err != nil {
				return fmt.Errorf("update upgrade request: %w", err)
			}
			req.delivered = true
		}
		return s.setState(tx, req, state, message)
	})
	return api.UpgradeReportResponse{}, err
}

// supersedes reports whether a reported state replaces the stored one. Progress may
// go backward when the agent restarts. A stored failure may only mean that the
// server timed out waiting, so an outcome that the agent reports later replaces it.
// A rollback is final.
func supersedes(reported, stored api.UpgradeState) bool {
	switch reported {
	case api.UpgradeDownloading, api.UpgradeWaiting, api.UpgradeTrial:
		return !stored.Terminal()
	case api.UpgradeSucceeded, api.UpgradeFailed:
		return !stored.Terminal() || stored == api.UpgradeFailed
	case api.UpgradeRolledBack:
		return stored != api.UpgradeRolledBack
	}
	return false
}
