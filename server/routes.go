package server

import (
	"context"
	"errors"
	"net/http"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/app"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/command"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/rest"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// agentRoutes is every call an agent makes.
func (s *Server) agentRoutes() http.Handler {
	r := rest.NewRouter(false, s.measured, s.frame, s.signed)
	rest.BindProblemDocs(r)
	documents(r, agentDocument)
	r.Group(func(r *rest.Router) {
		rest.Bind(r, api.GetTrust, s.svc.Enroll.Trust)
	}, s.recognise, s.describe(true))
	r.Group(func(r *rest.Router) {
		rest.Bind(r, api.Join, s.svc.Enroll.Join)
	}, s.membership(api.Join.Describe()), s.describe(false), s.sealed)
	r.Group(func(r *rest.Router) {
		rest.Bind(r, api.Renew, s.svc.Enroll.Renew)
	}, s.identify(api.RenewGrace), s.describe(true))
	r.Group(func(r *rest.Router) {
		rest.Bind(r, api.Heartbeat, s.svc.Heartbeats.Heartbeat)
		rest.Bind(r, api.GetCursors, s.svc.Heartbeats.Cursors)
		rest.BindRaw(r, api.Stream, s.stream)
		rest.Bind(r, api.GetConfig, s.svc.NodeConfig.Config)
	}, s.identify(0), s.describe(false), s.hold)
	r.Group(func(r *rest.Router) {
		rest.Bind(r, api.Leave, s.svc.Enroll.Leave) // of a person, beside the process that holds the node
	}, s.identify(0), s.membership(api.Leave.Describe()), s.describe(false))
	r.Group(func(r *rest.Router) {
		rest.BindRaw(r, api.ProbeStream, s.probe) // likewise
		rest.Bind(r, api.PostDiagnosis, s.svc.Nodes.PostDiagnosis)
	}, s.identify(0), s.describe(false))
	r.Group(func(r *rest.Router) {
		rest.Bind(r, api.GetSecrets, s.svc.Secrets.Fetch)
		rest.Bind(r, api.PostSecretReads, s.svc.Secrets.RecordReads)
		rest.Bind(r, api.FetchCommands, s.svc.Commands.Fetch)
		rest.Bind(r, api.Ack, s.svc.Commands.Ack)
		rest.Bind(r, api.PostResult, s.svc.Commands.Result)
		rest.Bind(r, api.PostReport, s.svc.Apps.Report)
		rest.Bind(r, api.GetAccess, s.svc.Access.Fetch)
		rest.Bind(r, api.PostAccessLog, s.svc.Access.RecordUses)
		rest.Bind(r, api.ListLogLeases, s.svc.Logs.Leases)
		rest.Bind(r, api.PostLog, s.svc.Logs.Post)
		rest.BindRaw(r, api.GetFile, s.getFile)
		rest.BindRaw(r, api.HeadFile, s.getFile)
	}, s.identify(0), s.describe(false), s.hold, approved)
	return r
}

// stream wakes a node. It ends at the latest with the certificate that opened
// it.
func (s *Server) stream(w http.ResponseWriter, r *http.Request) error {
	caller := auth.CallerFrom(r.Context())
	ctx, cancel := context.WithTimeout(r.Context(), caller.ExpiresAt.Sub(s.cfg.Clock()))
	defer cancel()
	document := func() []byte { return s.svc.Heartbeats.CursorsJSON(ctx, caller.Node) }
	return s.svc.Hub.Streams.Serve(w, r.WithContext(ctx), caller.Node, document)
}

// appLogs is api.GetAppLogs.
func (s *Server) appLogs(w http.ResponseWriter, r *http.Request) error {
	var req api.AppLogsRequest
	if err := errors.Join(rest.DecodeParams(r, &req), req.Validate()); err != nil {
		return err
	}
	return s.svc.Logs.Read(w, r, req)
}

// operatorRoutes is every call an operator makes.
func (s *Server) operatorRoutes() http.Handler {
	r := rest.NewRouter(true, s.measured, s.frame)
	r.Once(s.svc.Idempotency, func(q *http.Request) string { return auth.OperatorFrom(q.Context()).ID })
	rest.BindProblemDocs(r)
	documents(r, operatorDocument)
	rest.Bind(r, api.Healthz, s.healthz)
	rest.Bind(r, api.Readyz, s.readyz)
	r.Guarded(s.admitOperator, func(r *rest.Router) {
		rest.Bind(r, api.GetStatus, s.status)
		rest.BindRaw(r, api.GetMetrics, s.metrics)
		rest.Bind(r, api.GetCA, s.svc.Enroll.CA)
		rest.Bind(r, api.StageCA, s.svc.Enroll.StageCA)
		rest.Bind(r, api.FinishCA, s.svc.Enroll.FinishCA)
		rest.Bind(r, api.CreateJoinToken, s.svc.Enroll.CreateToken, rest.WithReplay[api.CreateJoinTokenRequest](s.svc.Enroll.ReissueToken))
		rest.Bind(r, api.ListJoinTokens, s.svc.Enroll.ListTokens)
		rest.Bind(r, api.RevokeJoinToken, s.svc.Enroll.RevokeToken)
		rest.Bind(r, api.ListNodes, s.svc.Nodes.List)
		rest.Bind(r, api.GetNode, s.svc.Nodes.Get)
		rest.Bind(r, api.GetDiagnosis, s.svc.Nodes.Diagnosis)
		rest.Bind(r, api.ApproveNode, s.svc.Enroll.Approve)
		rest.Bind(r, api.AllowSigned, s.svc.Nodes.AllowSigned)
		rest.Bind(r, api.RevokeNode, s.svc.Enroll.Revoke)
		rest.Bind(r, api.PutNodeSettings, s.svc.NodeConfig.PutNodeSettings)
		rest.Bind(r, api.GetSettings, s.svc.NodeConfig.Settings)
		rest.Bind(r, api.PutSettings, s.svc.NodeConfig.PutSettings)
		rest.Bind(r, api.PutApp, s.svc.Apps.Put)
		rest.Bind(r, api.ListApps, s.svc.Apps.List)
		rest.Bind(r, api.GetApp, s.svc.Apps.Get)
		rest.Bind(r, api.DeleteApp, s.svc.Apps.Delete)
		rest.Bind(r, api.RestartApp, s.svc.Apps.Restart)
		rest.Bind(r, api.StopApp, s.svc.Apps.Stop)
		rest.Bind(r, api.DeployApp, s.svc.Apps.Deploy)
		rest.Bind(r, api.RollbackApp, s.svc.Apps.Rollback)
		rest.BindRaw(r, api.GetAppLogs, s.appLogs)
		rest.BindRaw(r, api.PutFile, s.putFile)
		rest.Bind(r, api.ListFiles, s.svc.Files.List)
		rest.Bind(r, api.DeleteFile, s.svc.Files.Delete)
		rest.Bind(r, api.SetSecret, s.svc.Secrets.Set)
		rest.Bind(r, api.ListSecrets, s.svc.Secrets.List)
		rest.Bind(r, api.GetSecret, s.svc.Secrets.Get)
		rest.Bind(r, api.DeleteSecret, s.svc.Secrets.Delete)
		rest.Bind(r, api.RekeySecrets, s.svc.Secrets.Rekey)
		rest.Bind(r, api.CreateGrant, s.svc.Access.Create)
		rest.Bind(r, api.ListGrants, s.svc.Access.List)
		rest.Bind(r, api.RevokeGrant, s.svc.Access.Revoke)
		rest.Bind(r, api.ListAccessLog, s.svc.Access.ListUses)
		rest.Bind(r, api.ListDeployments, s.svc.Apps.ListDeployments)
		rest.Bind(r, api.GetDeployment, s.svc.Apps.GetDeployment)
		rest.Bind(r, api.ListOrphans, s.svc.Apps.ListOrphans)
		rest.Bind(r, api.AdoptOrphan, s.svc.Apps.Adopt)
		rest.Bind(r, api.RemoveOrphan, s.svc.Apps.RemoveOrphan)
		rest.Bind(r, api.SendCommand, s.svc.Commands.Send)
		rest.Bind(r, api.ListCommands, s.svc.Commands.List)
		rest.Bind(r, api.GetCommand, s.svc.Commands.Get)
		rest.Bind(r, api.CancelCommand, s.svc.Commands.Cancel)
		rest.Bind(r, api.AbandonCommand, s.svc.Commands.Abandon)
		rest.Bind(r, api.CreateBatch, s.svc.Commands.CreateBatch)
		rest.Bind(r, api.ListBatches, s.svc.Commands.ListBatches)
		rest.Bind(r, api.GetBatch, s.svc.Commands.GetBatch)
		rest.Bind(r, api.ResumeBatch, s.svc.Commands.ResumeBatch)
		rest.Bind(r, api.CancelBatch, s.svc.Commands.CancelBatch)
		rest.Bind(r, api.ListEvents, s.svc.Events.List,
			rest.WithContentType[api.ListEventsRequest, api.Page[api.Event]]("application/x-ndjson", s.svc.Events.NDJSON),
			rest.WithContentType[api.ListEventsRequest, api.Page[api.Event]]("text/event-stream", s.svc.Events.SSE))
		rest.Bind(r, api.CreateOperatorToken, s.svc.Operators.Create, rest.WithReplay[api.CreateOperatorTokenRequest](s.svc.Operators.Reissue))
		rest.Bind(r, api.ListOperatorTokens, s.svc.Operators.List)
		rest.Bind(r, api.RevokeOperatorToken, s.svc.Operators.Revoke)
		rest.Bind(r, api.ListAudit, s.svc.Audit.List, rest.WithContentType[api.ListAuditRequest, api.Page[api.AuditEntry]]("application/x-ndjson", s.svc.Audit.NDJSON))
	})
	return r
}

func (s *Server) healthz(context.Context, api.HealthRequest) (api.HealthResponse, error) {
	return api.HealthResponse{Status: "ok"}, nil
}

// readyz proves that the database takes writes.
func (s *Server) readyz(ctx context.Context, _ api.HealthRequest) (res api.HealthResponse, err error) {
	if err := s.ready.ask(ctx, s.store); err != nil {
		return res, err
	}
	return api.HealthResponse{Status: "ok"}, nil
}

func (s *Server) status(ctx context.Context, _ api.StatusRequest) (res api.Status, err error) {
	res = api.Status{
		Version: s.cfg.Version, ProtocolMin: s.cfg.Protocol.Min, ProtocolMax: s.cfg.Protocol.Max,
		StartedAt: s.started, ServerTime: s.cfg.Clock().UTC(), AgentURL: s.cfg.AgentURL, CASHA256: string(s.Pin()),
	}
	err = s.store.View(ctx, func(tx *store.Tx) error {
		if res.Nodes, res.ByTransport, err = s.svc.Nodes.Count(tx); err != nil {
			return err
		}
		if res.Awaiting, err = node.CountAwaiting(tx); err != nil {
			return err
		}
		if res.Deployments, err = app.Counts(tx); err != nil {
			return err
		}
		if res.Orphans, err = app.CountOrphans(tx); err != nil {
			return err
		}
		res.Commands, _, err = command.Counts(tx)
		return err
	})
	return res, err
}
