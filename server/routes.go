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
		rest.Bind(r, api.GetTrust, s.nodes.Trust)
	}, s.recognise, s.describe(true))
	r.Group(func(r *rest.Router) {
		rest.Bind(r, api.Join, s.nodes.Join)
	}, s.membership(api.Join.Describe()), s.describe(false), s.sealed)
	r.Group(func(r *rest.Router) {
		rest.Bind(r, api.Renew, s.nodes.Renew)
	}, s.identify(api.RenewGrace), s.describe(true))
	r.Group(func(r *rest.Router) {
		rest.Bind(r, api.Heartbeat, s.nodes.Heartbeat)
		rest.Bind(r, api.GetCursors, s.nodes.Cursors)
		rest.BindRaw(r, api.Stream, s.stream)
		rest.Bind(r, api.GetConfig, s.nodes.Config)
	}, s.identify(0), s.describe(false), s.hold)
	r.Group(func(r *rest.Router) {
		rest.Bind(r, api.Leave, s.nodes.Leave) // of a person, beside the process that holds the node
	}, s.identify(0), s.membership(api.Leave.Describe()), s.describe(false))
	r.Group(func(r *rest.Router) {
		rest.BindRaw(r, api.ProbeStream, s.probe) // likewise
		rest.Bind(r, api.PostDiagnosis, s.nodes.Diagnosed)
	}, s.identify(0), s.describe(false))
	r.Group(func(r *rest.Router) {
		rest.Bind(r, api.GetSecrets, s.secrets.Fetch)
		rest.Bind(r, api.PostSecretReads, s.secrets.Read)
		rest.Bind(r, api.FetchCommands, s.commands.Fetch)
		rest.Bind(r, api.Ack, s.commands.Ack)
		rest.Bind(r, api.PostResult, s.commands.Result)
		rest.Bind(r, api.PostReport, s.apps.Report)
		rest.Bind(r, api.GetAccess, s.access.Fetch)
		rest.Bind(r, api.PostAccessLog, s.access.Log)
		rest.Bind(r, api.ListLogLeases, s.logs.Leases)
		rest.Bind(r, api.PostLog, s.logs.Post)
		rest.BindRaw(r, api.GetFile, s.getFile)
		rest.BindRaw(r, api.HeadFile, s.getFile)
	}, s.identify(0), s.describe(false), s.hold, approved)
	return r
}

// stream wakes a node. It ends at the latest with the certificate that opened
// it.
func (s *Server) stream(w http.ResponseWriter, r *http.Request) error {
	caller := auth.From(r.Context())
	ctx, cancel := context.WithTimeout(r.Context(), caller.Until.Sub(s.cfg.Clock()))
	defer cancel()
	document := func() []byte { return s.nodes.Document(ctx, caller.Node) }
	return s.hub.Streams.Serve(w, r.WithContext(ctx), caller.Node, document)
}

// appLogs is api.GetAppLogs.
func (s *Server) appLogs(w http.ResponseWriter, r *http.Request) error {
	var req api.AppLogsRequest
	if err := errors.Join(rest.DecodeParams(r, &req), req.Validate()); err != nil {
		return err
	}
	return s.logs.Read(w, r, req)
}

// operatorRoutes is every call an operator makes.
func (s *Server) operatorRoutes() http.Handler {
	r := rest.NewRouter(true, s.measured, s.frame)
	r.Once(s.once, func(q *http.Request) string { return auth.OperatorOf(q.Context()).ID })
	rest.BindProblemDocs(r)
	documents(r, operatorDocument)
	rest.Bind(r, api.Healthz, s.healthz)
	rest.Bind(r, api.Readyz, s.readyz)
	r.Guarded(s.admitOperator, func(r *rest.Router) {
		rest.Bind(r, api.GetStatus, s.status)
		rest.BindRaw(r, api.GetMetrics, s.metrics)
		rest.Bind(r, api.GetCA, s.nodes.CA)
		rest.Bind(r, api.StageCA, s.nodes.StageCA)
		rest.Bind(r, api.FinishCA, s.nodes.FinishCA)
		rest.Bind(r, api.CreateJoinToken, s.nodes.CreateToken, rest.WithReplay[api.CreateJoinTokenRequest](s.nodes.CreateTokenAgain))
		rest.Bind(r, api.ListJoinTokens, s.nodes.ListTokens)
		rest.Bind(r, api.RevokeJoinToken, s.nodes.RevokeToken)
		rest.Bind(r, api.ListNodes, s.nodes.List)
		rest.Bind(r, api.GetNode, s.nodes.Get)
		rest.Bind(r, api.GetDiagnosis, s.nodes.Diagnosis)
		rest.Bind(r, api.ApproveNode, s.nodes.Approve)
		rest.Bind(r, api.AllowSigned, s.nodes.AllowSigned)
		rest.Bind(r, api.RevokeNode, s.nodes.Revoke)
		rest.Bind(r, api.PutNodeSettings, s.nodes.PutNodeSettings)
		rest.Bind(r, api.GetSettings, s.nodes.Settings)
		rest.Bind(r, api.PutSettings, s.nodes.PutSettings)
		rest.Bind(r, api.PutApp, s.apps.Put)
		rest.Bind(r, api.ListApps, s.apps.List)
		rest.Bind(r, api.GetApp, s.apps.Get)
		rest.Bind(r, api.DeleteApp, s.apps.Delete)
		rest.Bind(r, api.RestartApp, s.apps.Restart)
		rest.Bind(r, api.StopApp, s.apps.Stop)
		rest.Bind(r, api.DeployApp, s.apps.Deploy)
		rest.Bind(r, api.RollbackApp, s.apps.Rollback)
		rest.BindRaw(r, api.GetAppLogs, s.appLogs)
		rest.BindRaw(r, api.PutFile, s.putFile)
		rest.Bind(r, api.ListFiles, s.files.List)
		rest.Bind(r, api.DeleteFile, s.files.Delete)
		rest.Bind(r, api.SetSecret, s.secrets.Set)
		rest.Bind(r, api.ListSecrets, s.secrets.List)
		rest.Bind(r, api.GetSecret, s.secrets.Get)
		rest.Bind(r, api.DeleteSecret, s.secrets.Delete)
		rest.Bind(r, api.RekeySecrets, s.secrets.Rekey)
		rest.Bind(r, api.CreateGrant, s.access.Create)
		rest.Bind(r, api.ListGrants, s.access.List)
		rest.Bind(r, api.RevokeGrant, s.access.Revoke)
		rest.Bind(r, api.ListAccessLog, s.access.Uses)
		rest.Bind(r, api.ListDeployments, s.apps.ListDeployments)
		rest.Bind(r, api.GetDeployment, s.apps.GetDeployment)
		rest.Bind(r, api.ListOrphans, s.apps.ListOrphans)
		rest.Bind(r, api.AdoptOrphan, s.apps.Adopt)
		rest.Bind(r, api.RemoveOrphan, s.apps.RemoveOrphan)
		rest.Bind(r, api.SendCommand, s.commands.Send)
		rest.Bind(r, api.ListCommands, s.commands.List)
		rest.Bind(r, api.GetCommand, s.commands.Get)
		rest.Bind(r, api.CancelCommand, s.commands.Cancel)
		rest.Bind(r, api.AbandonCommand, s.commands.Abandon)
		rest.Bind(r, api.CreateBatch, s.commands.CreateBatch)
		rest.Bind(r, api.ListBatches, s.commands.ListBatches)
		rest.Bind(r, api.GetBatch, s.commands.GetBatch)
		rest.Bind(r, api.ResumeBatch, s.commands.ResumeBatch)
		rest.Bind(r, api.CancelBatch, s.commands.CancelBatch)
		rest.Bind(r, api.ListEvents, s.events.List,
			rest.WithContentType[api.ListEventsRequest, api.Page[api.Event]]("application/x-ndjson", s.events.NDJSON),
			rest.WithContentType[api.ListEventsRequest, api.Page[api.Event]]("text/event-stream", s.events.SSE))
		rest.Bind(r, api.CreateOperatorToken, s.operators.Create, rest.WithReplay[api.CreateOperatorTokenRequest](s.operators.CreateAgain))
		rest.Bind(r, api.ListOperatorTokens, s.operators.List)
		rest.Bind(r, api.RevokeOperatorToken, s.operators.Revoke)
		rest.Bind(r, api.ListAudit, s.audit.List, rest.WithContentType[api.ListAuditRequest, api.Page[api.AuditEntry]]("application/x-ndjson", s.audit.NDJSON))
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
		if res.Nodes, res.ByTransport, err = s.nodes.Count(tx); err != nil {
			return err
		}
		if res.Awaiting, err = node.Awaiting(tx); err != nil {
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
