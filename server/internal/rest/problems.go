package rest

import (
	"fmt"
	"net/http"

	"github.com/beckon-fleet/beckon/api"
)

// doing is what an agent does, in words.
func doing(t api.Action) string {
	return map[api.Action]string{
		api.ActionRetry:       "retries with backoff",
		api.ActionGiveUp:      "gives up this request",
		api.ActionRetrySlowly: "slows down to once in five minutes",
		api.ActionStop:        "stops and forgets what it holds",
	}[t]
}

// BindProblemDocs serves what the type of every problem refers to: what the code
// means, and what to do (RFC 9457 section 3.1.1).
func BindProblemDocs(r *Router) {
	r.MethodFunc(http.MethodGet, "/problems/{code}", func(w http.ResponseWriter, r *http.Request) {
		code := api.Code(r.PathValue("code"))
		if code.Description() == "" {
			WriteError(w, r, api.Errorf(api.NotFound, "there is no problem %q", code))
			return
		}
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		fmt.Fprintf(w, "%s (%d %s)\n\n%s\nAn agent: %s.\n", code, code.Status(), http.StatusText(code.Status()), code.Description(), doing(code.Action()))
	})
}
