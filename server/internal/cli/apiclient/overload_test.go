package apiclient

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/server/internal/rest"
)

// failingServer responds to the first s.failures requests with the error s.code. It
// records the body of every request.
type failingServer struct {
	code     api.Code
	failures int
	bodies   []string
}

func (s *failingServer) RoundTrip(r *http.Request) (*http.Response, error) {
	body, err := io.ReadAll(r.Body)
	s.bodies = append(s.bodies, string(body))
	w := httptest.NewRecorder()
	if len(s.bodies) <= s.failures {
		problem := api.Errorf(s.code, "try again")
		problem.RetryAfter = 3 * time.Second
		rest.WriteError(w, r, problem)
	} else {
		rest.WriteResponse(w, r, http.StatusOK, struct{}{})
	}
	return w.Result(), err
}

func TestRequestsAreRetriedWhenServerIsOverloaded(t *testing.T) {
	for _, tc := range []struct {
		server       failingServer
		wantRequests int
		wantErr      error
	}{
		{failingServer{code: api.Overloaded, failures: 2}, 3, nil},
		{failingServer{code: api.Overloaded, failures: 100}, 1 + maxOverloadRetries, api.Overloaded},
		{failingServer{code: api.Unavailable, failures: 1}, 1, api.Unavailable}, // may have had an effect
	} {
		synctest.Test(t, func(t *testing.T) {
			start, c := time.Now(), client.New("http://server", overloadRetrier{&tc.server}, nil)
			_, err := client.Call(t.Context(), c, api.CreateJoinToken, api.CreateJoinTokenRequest{Name: "web"})
			wantDelay := time.Duration(tc.wantRequests-1) * 3 * time.Second
			if !errors.Is(err, tc.wantErr) || len(tc.server.bodies) != tc.wantRequests || time.Since(start) != wantDelay {
				t.Errorf("Call() = %v after %d requests and %v, want %v after %d and %v",
					err, len(tc.server.bodies), time.Since(start), tc.wantErr, tc.wantRequests, wantDelay)
			}
			if last := tc.server.bodies[len(tc.server.bodies)-1]; !strings.Contains(last, "web") {
				t.Errorf("last request body = %q, want the original", last)
			}
		})
	}
}
