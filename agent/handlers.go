package agent

import (
	"github.com/beckon-fleet/beckon/agent/internal/dispatch"
	"github.com/beckon-fleet/beckon/api"
)

// handlers is every command there is, and what carries it out.
func (a *Agent) handlers() {
	dispatch.HandleWithSecrets(a.dispatcher, api.Deploy, a.apps.Deploy)
	dispatch.Handle(a.dispatcher, api.Restart, a.apps.Restart, a.apps.Restarted)
	dispatch.Handle(a.dispatcher, api.Stop, a.apps.Stop)
	dispatch.Handle(a.dispatcher, api.Remove, a.apps.Remove)
	dispatch.Handle(a.dispatcher, api.Diagnostics, a.diagnose)
}
