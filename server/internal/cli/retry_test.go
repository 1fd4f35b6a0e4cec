package cli

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// abortResponse acts like a server that dies while it responds.
func abortResponse(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Length", "100")
	w.Write([]byte("{"))
}

func TestRequestsAreRetriedDuringOutage(t *testing.T) {
	testenv.SkipIfShort(t)
	running := deployment(idDep1, "web-1", api.DeploymentRunning, "")
	for name, failure := range map[string]any{
		"no response":      func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
		"aborted response": abortResponse,
		"bad gateway":      func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) },
		"no database":      api.Errorf(api.Unavailable, "the server's database is unavailable"),
		"in progress":      api.Errorf(api.IdempotencyKeyInUse, "still in progress"),
	} {
		if name != "aborted response" && name != "no database" && !testenv.IsFull() {
			continue
		}
		f := newDeployServer(t)
		stub(f, api.DeployApp, failure, deployResponse(running))
		code, out, errOut := f.run("deploy web")
		if code != 0 || !strings.Contains(out, "running") {
			t.Errorf("%s: exit %d, want 0\n%s%s", name, code, out, errOut)
		}
		if keys := f.idempotencyKeys; len(keys) != 2 || len(slices.Compact(keys)) != 1 {
			t.Errorf("%s: idempotency keys = %q, want the same key twice", name, keys)
		}
	}
}

func TestRetriesEndAtTimeout(t *testing.T) {
	f := newDeployServer(t)
	stub(f, api.DeployApp, abortResponse)
	if code, _, errOut := f.run("deploy web --timeout 10ms"); code != 6 || !strings.Contains(errOut, "; retrying\n") {
		t.Errorf("exit %d, want 6 after retrying\n%s", code, errOut)
	}
}

func TestWriteWithoutIdempotencyKeyIsNotRetried(t *testing.T) {
	f := newFakeServer(t)
	stub(f, api.CreateSignInLink, abortResponse, api.SignInLink{})
	if code, _, errOut := f.run("console"); code != 6 || len(f.requests) != 1 {
		t.Errorf("exit %d after requests %q, want 6 after one\n%s", code, f.requests, errOut)
	}
}
