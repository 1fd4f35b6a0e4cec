// Package heartbeat handles heartbeats and cursor polls, and decides which agent
// process may act for a node. It combines data from the presence, node, command,
// app and logs packages. See PROTOCOL.md, "Heartbeat".
//
// A cursor is a version marker for one kind of data, such as a node's commands or
// settings. The agent fetches that data again when its cursor changes.
package heartbeat

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/fault"
	"github.com/beckon-fleet/beckon/server/internal/admission"
	"github.com/beckon-fleet/beckon/server/internal/app"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/cluster"
	"github.com/beckon-fleet/beckon/server/internal/command"
	"github.com/beckon-fleet/beckon/server/internal/deployment"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/history"
	"github.com/beckon-fleet/beckon/server/internal/logs"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/nudge"
	"github.com/beckon-fleet/beckon/server/internal/pki"
	"github.com/beckon-fleet/beckon/server/internal/presence"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Config holds the dependencies of a [Service]. All fields are required.
type Config struct {
	Store     *store.Store
	Hub       *nudge.Hub
	Authority *pki.Authority
	Presence  *presence.Tracker
	Nodes     *node.Service
	Clusters  *cluster.Service
	Commands  *command.Service
	AppLogs   *logs.Service
	History   *history.Service
	Traffic   *history.Traffic
	Limiter   *admission.Limiter // limits concurrent attempts to become a node's active agent
	Clock     func() time.Time
	Log       *slog.Logger
}

// Service implements the heartbeat and cursor endpoints.
type Service struct {
	store     *store.Store
	hub       *nudge.Hub
	authority *pki.Authority
	presence  *presence.Tracker
	nodes     *node.Service
	clusters  *cluster.Service
	commands  *command.Service
	appLogs   *logs.Service
	history   *history.Service
	traffic   *history.Traffic
	limiter   *admission.Limiter
	clock     func() time.Time
	log       *slog.Logger
}

// New returns a Service.
func New(cfg Config) *Service {
	return &Service{
		store: cfg.Store, hub: cfg.Hub, authority: cfg.Authority, presence: cfg.Presence,
		nodes: cfg.Nodes, clusters: cfg.Clusters, commands: cfg.Commands, appLogs: cfg.AppLogs, history: cfg.History,
		traffic: cfg.Traffic, limiter: cfg.Limiter, clock: cfg.Clock, log: cfg.Log,
	}
}

// crashAfterDeploymentsRead names a crash point for fault injection. It is a
// named constant to exclude it from the command crash tests, which find their
// crash points by searching for string literals passed to fault.CrashPoint.
const crashAfterDeploymentsRead = "deployments read"

// Heartbeat implements [api.Heartbeat]. It writes to the database only if the
// agent's journal (its on-disk record of commands) was rolled back, if the installation
// details of a Kubernetes agent have changed, or if a change must be shared with other
// servers. [presence.Tracker] stores everything else later.
func (s *Service) Heartbeat(ctx context.Context, req api.HeartbeatRequest) (res api.HeartbeatResponse, err error) {
	caller := auth.CallerFrom(ctx)
	if err := s.presence.Refresh(ctx); err != nil {
		return res, err
	}
	if caller.Kind == api.NodeKindKubernetes {
		// These fields would describe the agent's container, not the cluster.
		req.CPUCores, req.MemBytes, req.DiskBytes = 0, 0, 0
		req.Health, req.Metrics, req.Applied = nil, nil, nil
	}
	if req.Hello != nil {
		if err := s.clusters.RecordHello(ctx, caller, req.Hello); err != nil {
			return res, err
		}
	}
	followUp := s.presence.Record(caller, req)
	if followUp.CheckJournal {
		if err := s.detectJournalRollback(ctx, caller, req.Applied.Commands); err != nil {
			s.presence.RequestJournalCheck(caller.Node)
			return res, err
		}
	}
	if followUp.RecordMetrics {
		s.history.RecordAt(caller.Node, followUp.ReceivedAt, *req.Metrics)
		if err := s.traffic.Record(ctx, caller.Node, *req.Metrics); err != nil {
			return res, err
		}
	}
	res = api.HeartbeatResponse{
		ServerTime:          s.clock().UTC(),
		NextHeartbeatS:      int(s.presence.Interval().Seconds()),
		HelloRequested:      followUp.RequestHello,
		NewSessionRequested: followUp.RequestNewSession,
	}
	for _, field := range req.Dropped {
		res.Warnings = append(res.Warnings, field+" is invalid and was ignored")
	}
	err = s.fillResponse(ctx, caller.Node, req.Hello != nil, &res)
	if err == nil {
		s.presence.SetDesiredConfig(caller.Node, res.Cursors.Config)
	}
	s.presence.RefreshConditions(caller.Node)
	if err == nil {
		err = s.presence.Commit(ctx, caller.Node)
	}
	if err == nil && req.Hello != nil {
		fault.CrashPoint(crashAfterDeploymentsRead)
	}
	return res, err
}

// fillResponse sets the fields of res that come from the database. The cursors
// and the list of missing results are cached. The other fields need a query, and are set
// only if the heartbeat included the hello field (host details).
func (s *Service) fillResponse(ctx context.Context, nodeID string, hello bool, res *api.HeartbeatResponse) (err error) {
	if res.Cursors, err = s.loadCursors(ctx, nodeID); err != nil {
		return err
	}
	if res.ResultsRequested, err = s.commands.MissingResults(ctx, nodeID); err != nil || !hello {
		return err
	}
	return s.store.View(ctx, func(tx *store.Tx) error {
		more, err := command.ResultsMissingAfterRestore(tx, nodeID)
		if err != nil {
			return err
		}
		res.ResultsRequested = slices.Concat(res.ResultsRequested, more)
		if res.ActiveDeployments, err = app.ActiveDeployments(tx, nodeID); err != nil {
			return err
		}
		return tx.QueryRow(`SELECT name FROM nodes WHERE id = $1`, nodeID).Scan(&res.Name)
	})
}

// detectJournalRollback checks whether the agent has acked commands beyond
// journalSeq, the end of its journal. If so, its disk was restored to an
// earlier state: the affected commands are marked lost, and their deployments
// unknown.
func (s *Service) detectJournalRollback(ctx context.Context, c auth.Caller, journalSeq int64) error {
	var reverted bool
	err := s.store.View(ctx, func(tx *store.Tx) (err error) {
		reverted, err = command.JournalReverted(tx, c.Node, c.Session.Epoch, journalSeq)
		return err
	})
	if err != nil || !reverted {
		return err
	}
	return s.store.Update(ctx, func(tx *store.Tx) error {
		if err := s.commands.NodeReverted(tx, c.Node, journalSeq); err != nil {
			return err
		}
		if err := deployment.NodeReverted(tx, c.Node, journalSeq); err != nil {
			return err
		}
		return recordReverted(tx, c.Node)
	})
}

// recordReverted stores the time at which a rollback of the node's state was
// detected, and records an event that explains the lost commands.
func recordReverted(tx *store.Tx, nodeID string) error {
	_, err := tx.Exec(`UPDATE nodes SET state_reverted_at = $2 WHERE id = $1`, nodeID, tx.Now.UnixMilli())
	if err != nil {
		return fmt.Errorf("store node rollback time: %w", err)
	}
	return event.Record(tx, api.Event{
		Kind: "node_state_reverted", NodeID: nodeID,
		Message: "the node reverted to an earlier state, probably from a snapshot or backup; " +
			"commands acked after that point are lost",
	})
}
