package httpapi

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/app"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/command"
	"github.com/beckon-fleet/beckon/server/internal/deployment"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/fleetpause"
	"github.com/beckon-fleet/beckon/server/internal/registry"
	"github.com/beckon-fleet/beckon/server/internal/rest"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// AgentHandler returns the handler for the agent API.
func (s *Server) AgentHandler() http.Handler {
	r := rest.NewRouter(false, s.instrument, s.CommonHeaders, s.syncCaches, s.signedMode)
	rest.BindProblemDocs(r)
	bindOpenAPI(r, agentDocument)
	r.NotFound(agentNotFound)
	r.WithAdmission(s.admitAgent).Guarded(requireNodeKind, s.bindAgentRoutes)
	return r
}

// bindAgentRoutes binds the agent endpoints, grouped by what they require of the caller.
func (s *Server) bindAgentRoutes(r *rest.Router) {
	r.Group(func(r *rest.Router) {
		rest.Bind(r, api.GetTrust, s.svc.Enroll.Trust)
	}, s.optionalNodeAuth, s.throttle, s.agentHeaders(true))
	r.Group(func(r *rest.Router) { rest.BindRaw(r, api.GetPublicFile, s.getPublicFile) }, s.optionalNodeAuth, s.throttle)
	r.Group(func(r *rest.Router) {
		rest.Bind(r, api.Join, s.svc.Enroll.Join)
	}, s.throttle, s.auditJoinOrLeave(api.Join.Describe()), s.agentHeaders(false), s.decryptJoin)
	r.Group(func(r *rest.Router) {
		rest.Bind(r, api.Renew, s.svc.Enroll.Renew)
	}, s.requireNode(api.RenewGrace), s.agentHeaders(true))
	r.Group(func(r *rest.Router) {
		rest.Bind(r, api.Heartbeat, s.svc.Heartbeats.Heartbeat)
	}, s.requireNode(0), s.agentHeaders(false), s.requireSession)
	r.Group(func(r *rest.Router) {
		rest.Bind(r, api.GetCursors, s.svc.Heartbeats.Cursors)
		rest.BindRaw(r, api.Stream, s.serveStream)
		rest.Bind(r, api.GetConfig, s.svc.NodeConfig.Config)
	}, s.requireNode(0), s.agentHeaders(false), s.requireSession)
	// The upgrade endpoints accept any protocol version and skip requireSession. An
	// agent must be able to upgrade and report the outcome even if it is outdated, or
	// cannot become the node's active session again after a rollback.
	r.Group(func(r *rest.Router) {
		rest.Bind(r, api.GetUpgrade, s.svc.Upgrades.Fetch)
		rest.Bind(r, api.PostUpgradeReport, s.svc.Upgrades.Report)
	}, s.requireNode(0), s.agentHeaders(true), requireApproved)
	// Leave and the diagnostics endpoints are called from the command line
	// while the agent is running, so they skip requireSession, which admits only one
	// process per node.
	r.Group(func(r *rest.Router) {
		rest.Bind(r, api.Leave, s.svc.Enroll.Leave)
	}, s.requireNode(0), s.auditJoinOrLeave(api.Leave.Describe()), s.agentHeaders(false))
	r.Group(func(r *rest.Router) {
		rest.BindRaw(r, api.ProbeStream, s.serveProbeStream)
		rest.Bind(r, api.PostDiagnosis, s.svc.Nodes.PostDiagnosis)
	}, s.requireNode(0), s.agentHeaders(false))
	r.Group(func(r *rest.Router) {
		rest.Bind(r, api.GetRegistry, s.svc.Registry.Describe) // also a diagnostic check
	}, s.requireNode(0), s.agentHeaders(false), requireApproved)
	r.Group(func(r *rest.Router) {
		rest.Bind(r, api.GetSecrets, s.svc.Secrets.Fetch)
		rest.Bind(r, api.PostSecretReads, s.svc.Secrets.RecordReads)
		rest.Bind(r, api.FetchCommands, s.svc.Commands.Fetch)
		rest.Bind(r, api.Ack, s.svc.Commands.Ack)
		rest.Bind(r, api.PostResult, s.svc.Commands.Result)
		rest.Bind(r, api.PostReport, s.svc.Apps.Report)
		rest.Bind(r, api.PostDatabaseReport, s.svc.Databases.Report)
		rest.Bind(r, api.GetAccess, s.svc.Access.Fetch)
		rest.Bind(r, api.PostAccessLog, s.svc.Access.RecordUses)
		rest.Bind(r, api.GetRoutes, s.svc.Ingress.Fetch)
		rest.Bind(r, api.PostIngressReport, s.svc.Ingress.Report)
		rest.Bind(r, api.GetPeers, s.svc.Mesh.Fetch)
		rest.Bind(r, api.PostMeshReport, s.svc.Mesh.Report)
		rest.Bind(r, api.ListLogLeases, s.svc.Logs.Leases)
		rest.Bind(r, api.PostLog, s.svc.Logs.Post)
		s.bindBuildTaskRoutes(r)
		s.bindInventoryRoutes(r)
		rest.BindRaw(r, api.GetFile, s.getFile)
		rest.BindRaw(r, api.HeadFile, s.getFile)
		rest.Bind(r, api.GetUpload, s.svc.Transfers.GetUpload)
		rest.BindRaw(r, api.PutUploadChunk, putTransfer(s.svc.Transfers.PutChunk))
		rest.BindRaw(r, api.GetDownload, s.getDownload)
		rest.BindRaw(r, api.GetBlob, s.getBlob)
	}, s.requireNode(0), s.agentHeaders(false), s.requireSession, requireApproved)
}

// serveStream implements [api.Stream]. The stream closes no later than the
// expiry of the certificate that opened it.
func (s *Server) serveStream(w http.ResponseWriter, r *http.Request) error {
	caller := auth.CallerFrom(r.Context())
	ctx, cancel := context.WithTimeout(r.Context(), caller.ExpiresAt.Sub(s.cfg.Clock()))
	defer cancel()
	return s.svc.Hub.Streams.Serve(w, r.WithContext(ctx), caller.Node, s.svc.Heartbeats)
}

// appLogs implements [api.GetAppLogs].
func (s *Server) appLogs(w http.ResponseWriter, r *http.Request) error {
	var req api.AppLogsRequest
	if err := errors.Join(rest.DecodeParams(r, &req), req.Validate()); err != nil {
		return err
	}
	return s.svc.Logs.Read(w, r, req)
}

// agentNotFound reports an unknown path, and helps operators who used the wrong port.
func agentNotFound(w http.ResponseWriter, r *http.Request) {
	var hint string
	if strings.HasPrefix(r.URL.Path, "/api/") || strings.HasPrefix(r.URL.Path, "/v2/") {
		hint = ": this address serves only agents; use the operator API's address (the server's --operator-listen)"
	}
	rest.WriteError(w, r, api.Errorf(api.NotFound, "no endpoint at %s%s", r.URL.Path, hint))
}

// OperatorHandler returns the handler for the operator API.
func (s *Server) OperatorHandler() http.Handler {
	r := rest.NewRouter(true, s.instrument, s.CommonHeaders)
	r = r.WithIdempotency(s.svc.Idempotency, func(req *http.Request) string {
		return auth.OperatorFrom(req.Context()).ID
	})
	rest.BindProblemDocs(r)
	bindOpenAPI(r, operatorDocument)
	rest.Bind(r, api.Healthz, s.healthz)
	rest.Bind(r, api.Readyz, s.readyz)
	r.Group(func(r *rest.Router) { rest.BindRaw(r, api.DeliverWebhook, s.deliverWebhook) }, s.throttle, s.auditWebhook)
	r.Handle("/v2/*", s.throttle(registry.NewHandler(s.svc.Registry, s.svc.Operators, s.svc.Audit)))
	r.WithAdmission(s.admitOperator).Guarded(s.requireOperator, func(r *rest.Router) {
		rest.Bind(r, api.GetStatus, s.status)
		rest.BindList(r, api.ListServers, s.svc.Membership.List)
		rest.BindRaw(r, api.GetMetrics, s.metrics)
		rest.Bind(r, api.GetCA, s.svc.Enroll.CA)
		rest.Bind(r, api.StageCA, s.svc.Enroll.StageCA)
		rest.Bind(r, api.FinishCA, s.svc.Enroll.FinishCA)
		rest.Bind(r, api.CreateJoinToken, s.svc.Enroll.CreateToken,
			rest.WithReplay[api.CreateJoinTokenRequest](s.svc.Enroll.ReissueToken))
		rest.BindList(r, api.ListJoinTokens, s.svc.Enroll.ListTokens)
		rest.Bind(r, api.RevokeJoinToken, s.svc.Enroll.RevokeToken)
		rest.BindList(r, api.ListNodes, s.svc.Nodes.List)
		rest.Bind(r, api.GetNode, s.svc.Nodes.Get)
		rest.Bind(r, api.GetNodeMetrics, s.svc.History.Node)
		rest.Bind(r, api.GetDiagnosis, s.svc.Nodes.Diagnosis)
		rest.Bind(r, api.ApproveNode, s.svc.Enroll.Approve)
		rest.Bind(r, api.AllowSigned, s.svc.Nodes.AllowSigned)
		rest.Bind(r, api.RevokeNode, s.svc.Enroll.Revoke)
		rest.Bind(r, api.UpdateNode, s.svc.Enroll.UpdateNode)
		rest.Bind(r, api.DeleteNode, s.svc.Enroll.DeleteNode)
		rest.Bind(r, api.PutNodeSettings, s.svc.NodeConfig.PutNodeSettings)
		rest.Bind(r, api.GetSettings, s.svc.NodeConfig.Settings)
		rest.Bind(r, api.PutSettings, s.svc.NodeConfig.PutSettings)
		s.bindAppRoutes(r)
		s.bindBuildRoutes(r)
		s.bindControllerRoutes(r)
		s.bindDatabaseRoutes(r)
		s.bindBackupRoutes(r)
		s.bindAlertRoutes(r)
		s.bindIngressRoutes(r)
		s.bindMeshRoutes(r)
		s.bindClusterRoutes(r)
		s.bindGitRoutes(r)
		s.bindTransferRoutes(r)
		s.bindRegistryRoutes(r)
		s.bindReleaseRoutes(r)
		rest.BindRaw(r, api.PutFile, s.putFile)
		rest.BindList(r, api.ListFiles, s.svc.Files.List)
		rest.Bind(r, api.DeleteFile, s.svc.Files.Delete)
		rest.Bind(r, api.SetSecret, s.svc.Secrets.Set)
		rest.BindList(r, api.ListSecrets, s.svc.Secrets.List)
		rest.Bind(r, api.GetSecret, s.svc.Secrets.Get)
		rest.Bind(r, api.DeleteSecret, s.svc.Secrets.Delete)
		rest.Bind(r, api.RekeySecrets, s.svc.Vault.Rekey)
		rest.Bind(r, api.PutRegistryLogin, s.svc.Images.PutLogin)
		rest.BindList(r, api.ListRegistryLogins, s.svc.Images.ListLogins)
		rest.Bind(r, api.DeleteRegistryLogin, s.svc.Images.DeleteLogin)
		rest.Bind(r, api.CreateGrant, s.svc.Access.Create)
		rest.BindList(r, api.ListGrants, s.svc.Access.List)
		rest.Bind(r, api.RevokeGrant, s.svc.Access.Revoke)
		rest.BindList(r, api.ListAccessLog, s.svc.Access.ListUses)
		s.bindCommandRoutes(r)
		rest.BindList(r, api.ListEvents, s.svc.Events.List,
			rest.WithSortKeyAsCursor[api.ListEventsRequest, api.Page[api.Event]](event.ValidID),
			rest.WithContentType[api.ListEventsRequest, api.Page[api.Event]]("application/x-ndjson", s.svc.Events.NDJSON),
			rest.WithContentType[api.ListEventsRequest, api.Page[api.Event]]("text/event-stream", s.svc.Events.SSE))
		s.bindAuthRoutes(r)
		rest.BindList(r, api.ListAudit, s.svc.Audit.List,
			rest.WithSortKeyAsCursor[api.ListAuditRequest, api.Page[api.AuditEntry]](isAuditSeq),
			rest.WithContentType[api.ListAuditRequest, api.Page[api.AuditEntry]]("application/x-ndjson", s.svc.Audit.NDJSON))
	})
	return r
}

// bindCommandRoutes binds the operator endpoints for commands and batches.
func (s *Server) bindCommandRoutes(r *rest.Router) {
	rest.Bind(r, api.SendCommand, s.svc.Commands.Send)
	rest.BindList(r, api.ListCommands, s.svc.Commands.List)
	rest.Bind(r, api.GetCommand, s.svc.Commands.Get)
	rest.Bind(r, api.CancelCommand, s.svc.Commands.Cancel)
	rest.Bind(r, api.AbandonCommand, s.svc.Commands.Abandon)
	rest.Bind(r, api.CreateBatch, s.svc.Commands.CreateBatch)
	rest.BindList(r, api.ListBatches, s.svc.Commands.ListBatches)
	rest.Bind(r, api.GetBatch, s.svc.Commands.GetBatch)
	rest.Bind(r, api.ResumeBatch, s.svc.Commands.ResumeBatch)
	rest.Bind(r, api.CancelBatch, s.svc.Commands.CancelBatch)
}

// bindAuthRoutes binds the endpoints for operator tokens and console sessions.
func (s *Server) bindAuthRoutes(r *rest.Router) {
	rest.Bind(r, api.CreateOperatorToken, s.svc.Operators.Create,
		rest.WithReplay[api.CreateOperatorTokenRequest](s.svc.Operators.Reissue))
	rest.BindList(r, api.ListOperatorTokens, s.svc.Operators.List)
	rest.Bind(r, api.RevokeOperatorToken, s.svc.Operators.Revoke)
	rest.Bind(r, api.GetIdentity, s.svc.Operators.Identity)
	// The response is a secret, which must not be stored for retries.
	rest.Bind(r.WithIdempotency(nil, nil), api.CreateSignInLink, s.svc.SignIn.CreateLink)
	rest.BindList(r, api.ListSessions, s.svc.Operators.ListSessions)
	rest.Bind(r, api.RevokeSession, s.svc.Operators.RevokeSession)
}

// bindAppRoutes binds the operator endpoints for apps and their deployments.
func (s *Server) bindAppRoutes(r *rest.Router) {
	rest.Bind(r, api.PutApp, s.svc.Apps.Put)
	rest.BindList(r, api.ListApps, s.svc.Apps.List)
	rest.Bind(r, api.GetApp, s.svc.Apps.Get)
	rest.Bind(r, api.GetAppMetrics, s.svc.History.App)
	rest.Bind(r, api.GetAppTraffic, s.svc.Traffic.App)
	rest.Bind(r, api.DeleteApp, s.svc.Apps.Delete)
	rest.Bind(r, api.RestartApp, s.svc.Apps.Restart)
	rest.Bind(r, api.StartApp, s.svc.Apps.Start)
	rest.Bind(r, api.StopApp, s.svc.Apps.Stop)
	rest.Bind(r, api.DeployApp, s.svc.Apps.Deploy)
	rest.Bind(r, api.RollbackApp, s.svc.Apps.Rollback)
	rest.Bind(r, api.PlanApp, s.svc.Apps.Plan)
	rest.Bind(r, api.UpdateAppEnv, s.svc.Apps.UpdateEnv)
	rest.BindList(r, api.ListRevisions, s.svc.Apps.ListRevisions)
	rest.Bind(r, api.ExportApp, s.svc.Apps.Export)
	rest.Bind(r, api.DiffApp, s.svc.Apps.Diff)
	rest.BindList(r, api.ListVolumes, s.svc.Apps.ListVolumes)
	rest.Bind(r, api.DeleteVolume, s.svc.Apps.DeleteVolume)
	rest.BindRaw(r, api.GetAppLogs, s.appLogs)
	rest.BindList(r, api.ListDeployments, s.svc.Apps.ListDeployments)
	rest.Bind(r, api.GetDeployment, s.svc.Apps.GetDeployment)
	rest.BindList(r, api.ListOrphans, s.svc.Apps.ListOrphans)
	rest.Bind(r, api.AdoptOrphan, s.svc.Apps.Adopt)
	rest.Bind(r, api.RemoveOrphan, s.svc.Apps.RemoveOrphan)
}

// bindIngressRoutes binds the operator endpoints for ingress and certificates.
func (s *Server) bindIngressRoutes(r *rest.Router) {
	rest.Bind(r, api.GetNodeIngress, s.svc.Ingress.Get)
	rest.Bind(r, api.PutNodeIngress, s.svc.Ingress.Put)
	rest.BindList(r, api.ListRoutes, s.svc.Ingress.ListRoutes)
	rest.Bind(r, api.PutCertificate, s.svc.Ingress.PutCertificate)
	rest.BindList(r, api.ListCertificates, s.svc.Ingress.ListCertificates)
	rest.Bind(r, api.DeleteCertificate, s.svc.Ingress.DeleteCertificate)
}

// bindDatabaseRoutes binds the operator endpoints for databases and operations.
func (s *Server) bindDatabaseRoutes(r *rest.Router) {
	rest.Bind(r, api.CreateDatabase, s.svc.Backups.CreateDatabase)
	rest.BindList(r, api.ListDatabases, s.svc.Databases.List)
	rest.Bind(r, api.GetDatabase, s.svc.Databases.Get)
	rest.Bind(r, api.UpdateDatabase, s.svc.Databases.Update)
	rest.Bind(r, api.StartDatabase, s.svc.Databases.Start)
	rest.Bind(r, api.StopDatabase, s.svc.Databases.Stop)
	rest.Bind(r, api.DeleteDatabase, s.svc.Databases.Delete)
	rest.Bind(r, api.RotateDatabasePassword, s.svc.Databases.RotatePassword)
	rest.Bind(r, api.GetDatabaseLogs, s.svc.Databases.Logs)
	rest.BindList(r, api.ListOperations, s.svc.Operations.List)
	rest.Bind(r, api.GetOperation, s.svc.Operations.Get)
}

// bindBackupRoutes binds the operator endpoints for backups and their schedules.
func (s *Server) bindBackupRoutes(r *rest.Router) {
	rest.Bind(r, api.BackupDatabase, s.svc.Backups.BackupDatabase)
	rest.Bind(r, api.RestoreDatabase, s.svc.Backups.RestoreDatabase)
	rest.Bind(r, api.ImportDatabase, s.svc.Backups.ImportDatabase)
	rest.Bind(r, api.ExportDatabase, s.svc.Backups.ExportDatabase)
	rest.Bind(r, api.BackupVolume, s.svc.Backups.BackupVolume)
	rest.Bind(r, api.RestoreVolume, s.svc.Backups.RestoreVolume)
	rest.BindList(r, api.ListBackups, s.svc.Backups.List)
	rest.Bind(r, api.GetBackup, s.svc.Backups.Get)
	rest.Bind(r, api.DeleteBackup, s.svc.Backups.Delete)
	rest.Bind(r, api.VerifyBackup, s.svc.Backups.Verify)
	rest.Bind(r, api.PutBackupSchedule, s.svc.Backups.PutSchedule)
	rest.BindList(r, api.ListBackupSchedules, s.svc.Backups.ListSchedules)
	rest.Bind(r, api.RunBackupSchedule, s.svc.Backups.RunSchedule)
	rest.Bind(r, api.DeleteBackupSchedule, s.svc.Backups.DeleteSchedule)
}

// bindAlertRoutes binds the operator endpoints for alerts and notifications.
func (s *Server) bindAlertRoutes(r *rest.Router) {
	rest.BindList(r, api.ListAlerts, s.svc.Alerts.List)
	rest.BindList(r, api.ListAlertRules, s.svc.Alerts.ListRules)
	rest.Bind(r, api.UpdateAlertRule, s.svc.Alerts.UpdateRule)
	rest.Bind(r, api.PutAlertChannel, s.svc.Notifier.Put)
	rest.BindList(r, api.ListAlertChannels, s.svc.Notifier.List)
	rest.Bind(r, api.DeleteAlertChannel, s.svc.Notifier.Delete)
	rest.Bind(r, api.TestAlertChannel, s.svc.Notifier.Test)
}

// bindControllerRoutes binds the operator endpoints for rollouts and placement.
func (s *Server) bindControllerRoutes(r *rest.Router) {
	rest.Bind(r, api.UpgradeAgents, s.svc.Upgrades.Upgrade)
	rest.BindList(r, api.ListRollouts, s.svc.Controller.ListRollouts)
	rest.Bind(r, api.GetRollout, s.svc.Controller.GetRollout)
	rest.BindList(r, api.ListRolloutNodes, s.svc.Controller.ListRolloutNodes)
	rest.Bind(r, api.PauseRollout, s.svc.Controller.PauseRollout)
	rest.Bind(r, api.ResumeRollout, s.svc.Controller.ResumeRollout)
	rest.Bind(r, api.CancelRollout, s.svc.Controller.CancelRollout)
	rest.BindList(r, api.ListPlacement, s.svc.Controller.ListPlacement)
	rest.BindList(r, api.ListNodeApps, s.svc.Controller.ListNodeApps)
	rest.Bind(r, api.GetFleet, s.svc.Controller.GetFleet)
	rest.BindList(r, api.ListDifferences, s.svc.Controller.ListDifferences)
	rest.Bind(r, api.ResumeFleet, s.svc.Controller.ResumeFleet)
}

// isAuditSeq reports whether s is a well-formed audit sequence number.
func isAuditSeq(s string) bool {
	_, err := strconv.ParseUint(s, 10, 63)
	return err == nil
}

func (s *Server) healthz(context.Context, api.HealthRequest) (api.HealthResponse, error) {
	return api.HealthResponse{Status: "ok"}, nil
}

// readyz succeeds if the database accepts writes and the server is not draining.
func (s *Server) readyz(ctx context.Context, _ api.HealthRequest) (res api.HealthResponse, err error) {
	err = s.svc.Membership.Ready()
	if err == nil && !s.store.Bus().MultiServer() { // on PostgreSQL, Membership.Run writes every second
		err = s.ready.check(ctx, s.store)
	}
	if err != nil {
		return res, err
	}
	return api.HealthResponse{Status: "ok"}, nil
}

func (s *Server) status(ctx context.Context, _ api.StatusRequest) (res api.Status, err error) {
	res = api.Status{
		Version:     s.cfg.Version,
		ProtocolMin: s.cfg.Protocol.Min,
		ProtocolMax: s.cfg.Protocol.Max,
		StartedAt:   s.started,
		ServerTime:  s.cfg.Clock().UTC(),
		AgentURL:    s.cfg.AgentURL,
		CASHA256:    string(s.authority.Pin()),

		HeartbeatIntervalS: int(s.svc.Presence.Interval().Seconds()),
	}
	err = s.store.View(ctx, func(tx *store.Tx) error {
		nodes, err := s.svc.Nodes.Count(tx)
		if err != nil {
			return err
		}
		res.Nodes, res.ByTransport, res.AwaitingApproval = nodes.ByPresence, nodes.ByTransport, nodes.Awaiting
		if res.Deployments, err = deployment.CountActive(tx); err != nil {
			return err
		}
		if res.Orphans, err = app.CountOrphans(tx); err != nil {
			return err
		}
		if since, err := fleetpause.Since(tx); err != nil {
			return err
		} else if !since.IsZero() {
			res.FleetPausedAt = &since
		}
		res.Commands, err = command.CountUnfinished(tx)
		return err
	})
	return res, err
}
