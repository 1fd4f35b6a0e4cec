package api_test

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

// An invalid setting must not stop the agent from applying the others or from
// receiving a correction.
func TestConfigDropsInvalidFields(t *testing.T) {
	full := api.Settings{
		Tier:             new(1),
		LogLevel:         api.LogDebug,
		MetricsIntervalS: 60,
		Servers:          []string{"https://a", "https://b:8443/base"},
	}
	for text, want := range map[string]struct {
		settings api.Settings
		dropped  []string
	}{
		`{"tier": 1, "log_level": "debug", "metrics_interval_s": 60, ` +
			`"servers": ["https://a", "https://b:8443/base"]}`: {
			full, nil,
		},
		`{}`:                                       {api.Settings{}, nil},
		`{"future_name": [1], "tier": 0}`:          {api.Settings{Tier: new(0)}, nil},
		`{"tier": 4, "metrics_interval_s": 60}`:    {api.Settings{MetricsIntervalS: 60}, []string{"tier"}},
		`{"tier": -1}`:                             {api.Settings{}, []string{"tier"}},
		`{"tier": "none", "log_level": "debug"}`:   {api.Settings{LogLevel: api.LogDebug}, []string{"tier"}},
		`{"log_level": "loud", "tier": 1}`:         {api.Settings{Tier: new(1)}, []string{"log_level"}},
		`{"metrics_interval_s": 0.001, "tier": 1}`: {api.Settings{Tier: new(1)}, []string{"metrics_interval_s"}},
		`{"metrics_interval_s": 1}`:                {api.Settings{}, []string{"metrics_interval_s"}},
		`{"metrics_interval_s": 1e18}`:             {api.Settings{}, []string{"metrics_interval_s"}},
		`{"servers": "https://a", "tier": 1}`:      {api.Settings{Tier: new(1)}, []string{"servers"}},
		`{"servers": ["http://a", "https://b"]}`:   {api.Settings{Servers: []string{"https://b"}}, []string{"servers"}},
		`{"servers": ["", "https://", "::", "https://u:p@a", "https://a?b", "https://a/", "https://a b"]}`: {
			api.Settings{}, slices.Repeat([]string{"servers"}, 7),
		},
	} {
		var c api.Config
		if err := json.Unmarshal([]byte(text), &c); err != nil {
			t.Errorf("Unmarshal(%s): %v", text, err)
		}
		if len(c.Servers) == 0 {
			c.Servers = nil
		}
		if !reflect.DeepEqual(c.Settings, want.settings) || !slices.Equal(c.Dropped, want.dropped) {
			t.Errorf("Unmarshal(%s) = %+v, dropped %q; want %+v", text, c.Settings, c.Dropped, want)
		}
	}
	var c api.Config
	oversized := `{"digest": "` + strings.Repeat("d", 1000) + `", ` +
		`"servers": [` + strings.Repeat(`"https://a",`, 1000) + `"https://b"]}`
	if err := json.Unmarshal([]byte(oversized), &c); err != nil || len(c.Digest) > 64 || c.Settings.Validate() != nil {
		t.Errorf("oversized config: got %d digest bytes, %d servers, error %v; want truncation",
			len(c.Digest), len(c.Servers), err)
	}
}

func TestEffectiveTier(t *testing.T) {
	none := (*int)(nil)
	for _, c := range []struct{ joinTier, configured, want *int }{
		{none, none, none},
		{new(2), none, new(2)},
		{none, new(1), new(1)},
		{new(2), new(1), new(1)},
		{new(1), new(3), new(1)},
		{new(0), new(0), new(0)},
	} {
		if got := (api.Settings{Tier: c.configured}).EffectiveTier(c.joinTier); !reflect.DeepEqual(got, c.want) {
			t.Errorf("EffectiveTier(%v) with tier %v = %v, want %v", c.joinTier, c.configured, got, c.want)
		}
	}
}
