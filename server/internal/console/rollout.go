package console

import (
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/console/form"
)

type rolloutPage struct {
	Rollout     api.Rollout
	Nodes       api.Page[api.RolloutNode]
	CanRollBack bool
}

func loadRollout(r *request) rolloutPage {
	rollout := get(r, api.GetRollout, api.RolloutRequest{Rollout: r.PathValue("id")})
	var app *api.App
	if rollout.Kind != api.RolloutOfAgent {
		app = getOptional(r, api.GetApp, api.AppRequest{App: rollout.App})
		r.hostAccess = app != nil && app.HostAccess
	}
	nodes := get(r, api.ListRolloutNodes, api.ListRolloutNodesRequest{
		PageRequest: r.pageRequest(), Rollout: rollout.ID, State: api.RolloutNodeState(r.FormValue("state")),
	})
	return rolloutPage{rollout, nodes, app != nil && app.Revision == rollout.Revision && canRollBack(*app)}
}

// section returns the URL of the sidebar link to highlight.
func (p rolloutPage) section() string {
	if p.Rollout.Kind == api.RolloutOfAgent {
		return "/nodes"
	}
	return "/apps"
}

// rolloutSubject returns what is being rolled out: an app's name or "agent VERSION".
func rolloutSubject(r api.Rollout) string {
	if r.Kind == api.RolloutOfAgent {
		return "agent " + r.AgentVersion
	}
	return r.App
}

// canRollBack reports whether there is anything to undo in an app's latest
// revision. If the revision failed on every node, they already run the previous
// revision.
func canRollBack(app api.App) bool { return app.Revision > 1 && app.Status.FallbackRevision == 0 }

func changeRolloutRequest(v *form.Values) api.ChangeRolloutRequest {
	return api.ChangeRolloutRequest{Rollout: v.String("id")}
}

var rolloutActions = map[string]anyAction{
	"rollout/pause": action[api.ChangeRolloutRequest, api.Rollout]{
		endpoint: api.PauseRollout, build: changeRolloutRequest,
		label: "Pause", title: "Pause the rollout of $subject?", message: "Rollout paused",
		help: "Nodes that are updating finish, but no more are started.",
	},
	"rollout/resume": action[api.ResumeRolloutRequest, api.Rollout]{
		endpoint: api.ResumeRollout,
		label:    "Resume", title: "Resume the rollout of $subject?", message: "Rollout resumed",
		fields: []form.Field{{
			Name: "skip", Type: "checkbox", Label: "Skip the nodes that failed", Help: "Otherwise they are retried.",
		}},
		build: func(v *form.Values) api.ResumeRolloutRequest {
			return api.ResumeRolloutRequest{ChangeRolloutRequest: changeRolloutRequest(v), SkipFailed: v.Bool("skip")}
		},
	},
	"rollout/cancel": action[api.ChangeRolloutRequest, api.Rollout]{
		endpoint: api.CancelRollout, build: changeRolloutRequest, destructive: true,
		label: "Cancel rollout", title: "Cancel the rollout of $subject?", message: "Rollout canceled",
		help: "Nodes that were already updated are not rolled back.",
	},
}
