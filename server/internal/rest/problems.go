package rest

import (
	"fmt"
	"net/http"

	"github.com/beckon-fleet/beckon/api"
)

// describeAction describes how an agent reacts to an error.
func describeAction(action api.Action) string {
	return map[api.Action]string{
		api.ActionRetry:       "retries with backoff",
		api.ActionGiveUp:      "does not retry the request",
		api.ActionRetrySlowly: "retries every five minutes",
		api.ActionStop:        "stops and deletes its credentials and secrets",
	}[action]
}

// BindProblemDocs serves /problems/{code}, the page that an error's "type"
// field refers to. See RFC 9457, section 3.1.1.
func BindProblemDocs(r *Router) {
	r.MethodFunc(http.MethodGet, "/problems/{code}", func(w http.ResponseWriter, r *http.Request) {
		code := api.Code(r.PathValue("code"))
		if code.Description() == "" {
			WriteError(w, r, api.Errorf(api.NotFound, "unknown error code %q", code))
			return
		}
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		fmt.Fprintf(w, "%s (%d %s)\n\n%s\nOn this error, an agent %s.\n", code, code.Status(),
			http.StatusText(code.Status()), code.Description(), describeAction(code.Action()))
	})
}
