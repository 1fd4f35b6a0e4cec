package cli

import (
	"net/http"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

func TestValidationErrorsNameTheFlag(t *testing.T) {
	for _, tt := range []struct{ flags, detail, want string }{
		{"--acme-email x", "acme_email: wrong", "beckon: --acme-email: wrong"},
		{"--log-level x", "log_level must be", "beckon: --log-level must be"},
		{"--mesh-mtu 1", "mtu: wrong", "beckon: --mesh-mtu: wrong"},
		{"--ingress-http 1", "http_address: wrong", "beckon: --ingress-http: wrong"},
		{"--ingress-http :443", "https_address: wrong", "beckon: https_address: wrong"},
		{"--acme-email x -o json", "acme_email: wrong", `"detail":"acme_email: wrong"`},
	} {
		f := newFakeServer(t)
		f.mux.HandleFunc("/api/", func(w http.ResponseWriter, _ *http.Request) {
			writeProblem(w, api.Errorf(api.Invalid, "%s", tt.detail))
		})
		_, _, errOut := f.run("node set web-1 " + tt.flags)
		checkContains(t, errOut, tt.want)
	}
}
