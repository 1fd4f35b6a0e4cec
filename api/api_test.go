package api_test

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/beckon-fleet/beckon/api"
)

func TestValidName(t *testing.T) {
	for name, want := range map[string]bool{
		"web-1":                 true,
		"a":                     true,
		"7":                     true,
		"a--b":                  true,
		strings.Repeat("a", 40): true,
		"":                      false,
		strings.Repeat("a", 41): false,
		"-web":                  false,
		"web-":                  false,
		"-":                     false,
		"Web":                   false,
		"web_1":                 false,
		"web.1":                 false,
		"web 1":                 false,
		"web/1":                 false,
		"wéb":                   false,
		"web\n":                 false,
		"web\x00":               false,
		"ｗｅｂ":                   false,
		"..":                    false,
		"{app}":                 false,
	} {
		if got := api.ValidName(name); got != want {
			t.Errorf("ValidName(%q) = %v, want %v", name, got, want)
		}
	}
}

func TestLabels(t *testing.T) {
	long := strings.Repeat("x", 63)
	many := api.Labels{}
	for i := range 33 {
		many[strings.Repeat("k", i+1)] = ""
	}
	for name, c := range map[string]struct {
		labels api.Labels
		valid  bool
	}{
		"none":             {nil, true},
		"typical":          {api.Labels{"role": "web", "example.com/zone": "eu-1", "Rack_7": "a b: ü"}, true},
		"longest":          {api.Labels{long: long}, true},
		"empty value":      {api.Labels{"a": ""}, true},
		"too many":         {many, false},
		"empty key":        {api.Labels{"": "x"}, false},
		"long key":         {api.Labels{long + "x": ""}, false},
		"long key of dots": {api.Labels{"a" + strings.Repeat(".", 1000): ""}, false},
		"only dots":        {api.Labels{"../": ""}, false},
		"space in key":     {api.Labels{"a b": ""}, false},
		"= in the key":     {api.Labels{"a=b": ""}, false},
		"long value":       {api.Labels{"a": long + "x"}, false},
		"comma":            {api.Labels{"a": "b,c"}, false},
		"=":                {api.Labels{"a": "b=c"}, false},
		"line break":       {api.Labels{"a": "b\nc"}, false},
		"NUL":              {api.Labels{"a": "\x00"}, false},
	} {
		err := c.labels.Validate()
		if c.valid != (err == nil) || err != nil && !errors.Is(err, api.Invalid) {
			t.Errorf("%s: Validate() = %v, want valid = %v", name, err, c.valid)
		}
	}
}

func TestParseAgentSession(t *testing.T) {
	long := strings.Repeat("e", 64)
	for text, want := range map[string]api.AgentSession{
		"abc.1.def":                   {Epoch: "abc", Starts: 1, Random: "def"},
		"A_b-9.9223372036854775807.Z": {Epoch: "A_b-9", Starts: 1<<63 - 1, Random: "Z"},
		long + ".7." + long:           {Epoch: long, Starts: 7, Random: long},
		"4sjfk3n5.3.k2":               {Epoch: "4sjfk3n5", Starts: 3, Random: "k2"},
	} {
		got, err := api.ParseAgentSession(text)
		if err != nil || got != want || got.String() != text {
			t.Errorf("ParseAgentSession(%q) = %+v, %v; want %+v", text, got, err, want)
		}
	}
	for _, text := range []string{
		"", "a", "a.1", "a.1.b.c", "a.0.b", "a.-1.b", "a.x.b", "a..b", ".1.b",
		"a.1.", "a.9223372036854775808.b", "a. 1.b", "a.1.b ", "a.1.b\n",
		"a b.1.c", "a.1.ü", long + "e.1.b", "a.1." + long + "e", "a.1.5.b", "a,1,b",
	} {
		got, err := api.ParseAgentSession(text)
		if !errors.Is(err, api.Invalid) || !strings.Contains(err.Error(), api.HeaderAgentSession) {
			t.Errorf("ParseAgentSession(%q) = %+v, %v; want an Invalid error naming the header", text, got, err)
		}
	}
}

// A different process with the same or a lower start count indicates a cloned
// machine, and must not take over the commands that the original acknowledged.
func TestAgentSessionCanTakeOverFrom(t *testing.T) {
	holder := api.AgentSession{Epoch: "e1", Starts: 5, Random: "a"}
	for name, c := range map[string]struct {
		session api.AgentSession
		want    bool
	}{
		"same session":                    {holder, true},
		"the next start":                  {api.AgentSession{Epoch: "e1", Starts: 6, Random: "b"}, true},
		"a much later start":              {api.AgentSession{Epoch: "e1", Starts: 500, Random: "a"}, true},
		"clone with the same start count": {api.AgentSession{Epoch: "e1", Starts: 5, Random: "b"}, false},
		"an earlier start":                {api.AgentSession{Epoch: "e1", Starts: 4, Random: "a"}, false},
		"another journal":                 {api.AgentSession{Epoch: "e2", Starts: 6, Random: "a"}, false},
		"zero session":                    {api.AgentSession{}, false},
	} {
		if got := c.session.CanTakeOverFrom(holder); got != c.want {
			t.Errorf("%s: CanTakeOverFrom() = %v, want %v", name, got, c.want)
		}
	}
}

func TestWaitParsesAndFormatsPreferHeader(t *testing.T) {
	for text, want := range map[string]api.Wait{
		"wait=30":               30,
		"wait=0":                0,
		"respond-async, wait=5": 5,
		"wait=5,respond-async":  5,
		" wait=7 ":              7,
		"wait=900":              api.MaxWait,
		"wait=2147483647":       api.MaxWait,
		"return=minimal":        0,
		"":                      0,
		"waits=5":               0,
		"handling=lenient, , ":  0,
	} {
		var got api.Wait
		if err := got.UnmarshalText([]byte(text)); err != nil || got != want {
			t.Errorf("UnmarshalText(%q) = %d, %v; want %d", text, got, err, want)
		}
	}
	for _, text := range []string{
		"wait=", "wait=-1", "wait=soon", "wait=1.5", "wait=+5", "wait=99999999999999999999", "wait=5;x",
	} {
		if err := new(api.Wait).UnmarshalText([]byte(text)); err == nil {
			t.Errorf("UnmarshalText(%q) succeeded, want error", text)
		}
	}
	text, err := api.Wait(30).MarshalText()
	if err != nil || string(text) != "wait=30" || api.Wait(30).Duration() != 30*time.Second {
		t.Errorf("MarshalText() = %s, %v; want wait=30 and a duration of 30s", text, err)
	}
}

func TestTruncatePreservesRunes(t *testing.T) {
	for _, s := range []string{
		"", "short", strings.Repeat("x", 300), strings.Repeat("é", 300),
		"x" + strings.Repeat("€", 300), "xyz" + strings.Repeat("😀", 300),
	} {
		for limit := 4; limit < 64; limit++ {
			got := api.Truncate(s, limit)
			prefix := strings.TrimSuffix(got, " …")
			switch {
			case len(got) > limit || !utf8.ValidString(got) || !strings.HasPrefix(s, prefix):
				t.Errorf("Truncate(%.10q, %d) = %q, want a valid UTF-8 prefix within the limit", s, limit, got)
			case len(s) > limit && (got == prefix || len(got) < limit-3):
				t.Errorf("Truncate(%.10q, %d) = %q, want the longest prefix plus an ellipsis", s, limit, got)
			case len(s) <= limit && got != s:
				t.Errorf("Truncate(%q) = %q, want it unchanged", s, got)
			}
		}
	}
}

func TestOfflineAfter(t *testing.T) {
	for interval, want := range map[time.Duration]time.Duration{
		0: 30 * time.Second, 10 * time.Second: 30 * time.Second, time.Minute: 3 * time.Minute,
	} {
		if got := api.OfflineAfter(interval); got != want {
			t.Errorf("OfflineAfter(%v) = %v, want %v", interval, got, want)
		}
	}
}

func TestPageLimit(t *testing.T) {
	for limit, want := range map[int]int{-1: 50, 0: 50, 1: 1, 200: 200, 201: 200, 1 << 40: 200} {
		if got := (api.PageRequest{Limit: limit}).PageLimit(); got != want {
			t.Errorf("PageLimit() with limit %d = %d, want %d", limit, got, want)
		}
	}
}

func TestStateTransitions(t *testing.T) {
	all := []api.State{
		api.Queued, api.Delivered, api.Acked, api.Succeeded, api.Failed, api.Rejected,
		api.Superseded, api.Expired, api.Canceled, api.Lost, api.Abandoned,
	}
	legal := map[string]bool{}
	for from, to := range map[api.State][]api.State{
		api.Queued:    {api.Delivered, api.Canceled, api.Expired, api.Lost},
		api.Delivered: {api.Acked, api.Rejected, api.Canceled, api.Expired, api.Lost},
		api.Acked:     {api.Succeeded, api.Failed, api.Rejected, api.Superseded, api.Lost, api.Abandoned},
	} {
		for _, target := range to {
			legal[string(from+" "+target)] = true
		}
	}
	nonTerminal := 0
	for _, from := range all {
		for _, to := range all {
			if got, want := from.CanTransitionTo(to), legal[string(from+" "+to)]; got != want {
				t.Errorf("%s.CanTransitionTo(%s) = %v, want %v", from, to, got, want)
			}
		}
		if !from.Terminal() {
			nonTerminal++
		}
	}
	if nonTerminal != 3 || !api.State("future_name").Terminal() {
		t.Errorf("got %d non-terminal states, want 3 and unknown states to be terminal", nonTerminal)
	}
}

func TestNeverRan(t *testing.T) {
	for state, want := range map[api.State]bool{
		api.Expired:    true,
		api.Canceled:   true,
		api.Rejected:   true,
		api.Superseded: true,
		api.Queued:     false,
		api.Delivered:  false,
		api.Acked:      false,
		api.Succeeded:  false,
		api.Failed:     false,
		api.Lost:       false,
		api.Abandoned:  false,
		"newer":        false,
	} {
		if got := state.NeverRan(); got != want {
			t.Errorf("%s.NeverRan() = %v, want %v", state, got, want)
		}
	}
	for outcome, want := range map[api.Outcome]api.State{
		api.OutcomeSucceeded: api.Succeeded, api.OutcomeFailed: api.Failed, api.OutcomeRejected: api.Rejected,
		api.OutcomeSuperseded: api.Superseded, api.OutcomeUnknown: api.Lost, "newer": "",
	} {
		if got := outcome.State(); got != want || want != "" && !api.Acked.CanTransitionTo(got) {
			t.Errorf("%s.State() = %q, want %q, reachable from acked", outcome, got, want)
		}
	}
}

func TestCommandKindsAreWellFormedAndCheckPayloads(t *testing.T) {
	names := map[string]bool{}
	for _, k := range api.Kinds {
		known := k.RecoveryPolicy() == api.RecoveryRerun ||
			k.RecoveryPolicy() == api.RecoveryProbe || k.RecoveryPolicy() == api.RecoveryNone
		if names[k.Name()] || k.Timeout() <= 0 || !known || k.Tier() < api.TierObserve || k.Tier() > api.TierManage {
			t.Errorf("%s: duplicate name, or invalid timeout, recovery policy or tier", k.Name())
		}
		names[k.Name()] = true
		if found, err := api.LookupKind(k.Name()); err != nil || found.Name() != k.Name() {
			t.Errorf("LookupKind(%s) did not return the kind: %v", k.Name(), err)
		}
		for _, payload := range []string{
			"", "null", "{}", "[]", "7", `"x"`, `{"app_id": 7}`, `{"app_id": "../x", "app": "web"}`,
			`{"app_id": "app_1", "app": "W E B"}`, "\x00", "{",
		} {
			noFields := k.Name() == api.Diagnostics.Name() || k.Name() == api.SyncRoutes.Name()
			wantValid := noFields && (payload == "{}" || payload == "null")
			if err := k.Check(json.RawMessage(payload)); errors.Is(err, api.Invalid) == wantValid {
				t.Errorf("%s.Check(%q) = %v, want valid = %v", k.Name(), payload, err, wantValid)
			}
		}
	}
	if _, err := api.LookupKind("shell"); !errors.Is(err, api.Invalid) || !strings.Contains(err.Error(), `"shell"`) {
		t.Errorf("LookupKind(shell) = %v, want an Invalid error naming the kind", err)
	}
	// Check, used by the server, rejects unknown fields. Parse, used by the
	// agent, ignores them.
	newer := json.RawMessage(`{"app_id": "app_1", "app": "web-1", "future_name": {"a": [1]}}`)
	for _, k := range []api.AnyKind{api.Restart, api.Stop, api.Remove} {
		if err := k.Check(newer); !errors.Is(err, api.Invalid) || !strings.Contains(err.Error(), "future_name") {
			t.Errorf("%s.Check() = %v, want an Invalid error naming the unknown field", k.Name(), err)
		}
		if err := k.Check(json.RawMessage(`{"app_id": "app_1", "app": "web-1"}`)); err != nil {
			t.Errorf("%s.Check() = %v, want nil", k.Name(), err)
		}
	}
	if _, err := api.Restart.Parse(newer); err != nil {
		t.Errorf("Parse() with an unknown field = %v, want nil", err)
	}
}

// All commands for an app share one queue (lane), so they run one at a time.
func TestCommandsForAnAppShareOneQueue(t *testing.T) {
	deploy := api.DeployPayload{App: "web"}
	lanes := []string{
		api.Deploy.Lane(deploy), api.Restart.Lane(api.ServicesPayload{App: "web"}),
		api.Stop.Lane(api.ServicesPayload{App: "web"}),
		api.Remove.Lane(api.RemovePayload{App: "web"}),
		api.Start.Lane(api.ServicesPayload{App: "web"}), api.RemoveVolume.Lane(api.RemoveVolumePayload{App: "web"}),
	}
	for _, lane := range lanes {
		if lane != lanes[0] || lane == api.Deploy.Lane(api.DeployPayload{App: "db"}) {
			t.Errorf("lanes = %v, want a single lane that differs from another app's", lanes)
		}
	}
}
