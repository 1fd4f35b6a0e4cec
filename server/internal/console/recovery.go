package console

import (
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/console/form"
)

// recoveryPage compares the server's records with the nodes, typically after a
// restore.
type recoveryPage struct {
	Fleet       api.Fleet
	Differences api.Page[api.Difference]
	Orphans     api.Page[api.Orphan]
}

func loadRecovery(r *request) recoveryPage {
	return recoveryPage{
		Fleet:       get(r, api.GetFleet, api.FleetRequest{}),
		Differences: get(r, api.ListDifferences, api.ListDifferencesRequest{PageRequest: r.pageRequest()}),
		Orphans:     get(r, api.ListOrphans, api.ListOrphansRequest{}),
	}
}

var recoveryActions = map[string]anyAction{
	"fleet/resume": action[api.ResumeFleetRequest, api.Fleet]{
		endpoint: api.ResumeFleet, destructive: true,
		label: "Resume", title: "Resume automatic changes on all nodes?", message: "Automatic changes resumed",
		help:  "The server applies the pending changes, which can remove or downgrade apps.",
		build: func(*form.Values) api.ResumeFleetRequest { return api.ResumeFleetRequest{} },
	},
	"orphan/adopt": action[api.AdoptOrphanRequest, api.Deployment]{
		endpoint: api.AdoptOrphan,
		label:    "Adopt", title: "Adopt $app on $node?", message: "Adopted $app on $node",
		help:  "The server manages the deployment again, without restarting it.",
		build: func(v *form.Values) api.AdoptOrphanRequest { return api.AdoptOrphanRequest{ID: v.String("id")} },
	},
	"orphan/remove": action[api.RemoveOrphanRequest, api.AppCommands]{
		endpoint: api.RemoveOrphan, destructive: true, redirect: commandsURL,
		label: "Remove", title: "Remove $app from $node?", message: "Removal queued",
		help:  "Its instances are deleted. Its volumes are kept.",
		build: func(v *form.Values) api.RemoveOrphanRequest { return api.RemoveOrphanRequest{ID: v.String("id")} },
	},
}
