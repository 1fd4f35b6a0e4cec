package httpapi

import (
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/rest"
)

// bindGitRoutes binds the operator endpoints for git credentials and webhooks.
func (s *Server) bindGitRoutes(r *rest.Router) {
	rest.Bind(r, api.PutGitCredential, s.svc.Git.PutCredential)
	rest.BindList(r, api.ListGitCredentials, s.svc.Git.ListCredentials)
	rest.Bind(r, api.DeleteGitCredential, s.svc.Git.DeleteCredential)
}
