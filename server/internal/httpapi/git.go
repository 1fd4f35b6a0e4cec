package httpapi

import (
	"net/http"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/audit"
	"github.com/beckon-fleet/beckon/server/internal/rest"
	"github.com/beckon-fleet/beckon/server/internal/webhook"
)

// bindGitRoutes binds the operator endpoints for git credentials and webhooks.
func (s *Server) bindGitRoutes(r *rest.Router) {
	rest.Bind(r, api.PutGitCredential, s.svc.Git.PutCredential)
	rest.BindList(r, api.ListGitCredentials, s.svc.Git.ListCredentials)
	rest.Bind(r, api.DeleteGitCredential, s.svc.Git.DeleteCredential)
	rest.Bind(r, api.PutWebhook, s.svc.Webhooks.Put)
	rest.Bind(r, api.GetWebhook, s.svc.Webhooks.Get)
	rest.Bind(r, api.DeleteWebhook, s.svc.Webhooks.Delete)
}

// auditWebhook audits requests from git hosts, which have no operator token.
func (s *Server) auditWebhook(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx := s.withAudit(r.Context(), r, api.DeliverWebhook.Describe(), audit.Action{Actor: "webhook"})
		next.ServeHTTP(w, r.WithContext(ctx))
	})
}

// deliverWebhook implements [api.DeliverWebhook].
func (s *Server) deliverWebhook(w http.ResponseWriter, r *http.Request) error {
	var req api.DeliverWebhookRequest
	if err := rest.DecodeParams(r, &req); err != nil {
		return err
	}
	res, err := s.svc.Webhooks.Deliver(r.Context(), req.ID, r.Header, rest.UploadBody(w, r, webhook.MaxBodyBytes))
	if err != nil {
		return err
	}
	rest.WriteResponse(w, r, http.StatusOK, res)
	return nil
}
