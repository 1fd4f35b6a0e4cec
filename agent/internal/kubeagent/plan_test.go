package kubeagent

import (
	"errors"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/kubestate"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
)

func TestShouldJoin(t *testing.T) {
	now := time.Now()
	joined := kubestate.State{Identity: new(state.Identity), TokenSHA256: hash("old")}
	revoked := kubestate.State{Revocation: new(state.Revocation), TokenSHA256: hash("old")}
	// ignored records that a join with the current settings has failed and must not be
	// repeated. "current" is the settings hash that is passed to shouldJoin.
	ignored := func(s kubestate.State) kubestate.State {
		s.IgnoredSettings = "current"
		return s
	}
	rejected := func(s kubestate.State, settings string, age time.Duration) kubestate.State {
		s.Rejection = &kubestate.Rejection{Settings: settings, Code: api.TokenUsed, At: now.Add(-age)}
		return s
	}
	for name, tc := range map[string]struct {
		state kubestate.State
		token string
		join  bool
		err   error
	}{
		"first start":               {token: "new", join: true},
		"first start without token": {err: api.Invalid},
		"replaced pod":              {state: joined, token: "old"},
		"token removed":             {state: joined},
		"new token":                 {state: joined, token: "new", join: true},
		"ignored token":             {state: ignored(joined), token: "new"},
		"revoked":                   {state: revoked, token: "old", err: api.NodeRevoked},
		"revoked, new token":        {state: revoked, token: "new", join: true},
		"revoked, ignored token":    {state: ignored(revoked), token: "new", err: api.NodeRevoked},
		"recent rejection":          {state: rejected(joined, "current", 14*time.Minute), err: api.TokenUsed},
		"old rejection":             {state: rejected(revoked, "current", 15*time.Minute), token: "new", join: true},
		"old rejection of identity": {state: rejected(joined, "current", time.Hour), token: "old"},
		"rejection in the future":   {state: rejected(joined, "current", -time.Hour), token: "old"},
		"settings changed":          {state: rejected(joined, "previous", 0), token: "new", join: true},
	} {
		join, err := shouldJoin(tc.state, Config{Token: tc.token}, "current", now)
		if join != tc.join || !errors.Is(err, tc.err) {
			t.Errorf("%s: shouldJoin() = %v, %v; want %v, %v", name, join, err, tc.join, tc.err)
		}
	}
}
