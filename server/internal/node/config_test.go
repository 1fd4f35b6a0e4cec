package node_test

import (
	"encoding/json"
	"reflect"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

// toldTo is the config that an agent gets which has one of the given seq.
func toldTo(t *testing.T, a *servertest.Agent, after int64) (c api.Config, seq int64) {
	t.Helper()
	e, err := a.NodeConfig.Config(a.Context(t.Context()), api.DocumentRequest{After: after})
	if err != nil {
		t.Fatal(err)
	}
	a.OpenEnvelope(t, seal.TagConfig, e, &c)
	return c, e.Seq
}

func setAll(t *testing.T, f *servertest.Fleet, s api.Settings) {
	t.Helper()
	if _, err := f.NodeConfig.PutSettings(t.Context(), api.PutSettingsRequest{Settings: s}); err != nil {
		t.Fatal(err)
	}
}

func set(t *testing.T, a *servertest.Agent, s api.Settings) error {
	t.Helper()
	_, err := a.NodeConfig.PutNodeSettings(t.Context(), api.PutNodeSettingsRequest{Node: a.Name, Settings: s})
	return err
}

// What is set for one node counts before what is set for all, member by member,
// and only those nodes are told anew for whom something has changed.
func TestSettings(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		one, other := f.Join(t, "one"), f.Join(t, "other")
		cursors := func() (string, string) {
			t.Helper()
			return one.Heartbeat(t, api.HeartbeatRequest{}).Cursors.Config, other.Heartbeat(t, api.HeartbeatRequest{}).Cursors.Config
		}
		is := func(a *servertest.Agent, want api.Settings) {
			t.Helper()
			c, _ := toldTo(t, a, 0)
			shown := get(t, f, a.ID)
			if !reflect.DeepEqual(c.Settings, want) || !reflect.DeepEqual(*shown.Config, c) {
				t.Errorf("%s is told %+v, and shown as told %+v, want %+v", a.Name, c, shown.Config, want)
			}
			if cursor := a.Heartbeat(t, api.HeartbeatRequest{}).Cursors.Config; cursor != c.Digest || cursor == "" {
				t.Errorf("the cursor is %q, the digest %q", cursor, c.Digest)
			}
		}
		is(one, api.Settings{})
		first, same := cursors()

		if err := set(t, one, api.Settings{Tier: new(1), MetricsIntervalS: 60}); err != nil {
			t.Fatal(err)
		}
		is(one, api.Settings{Tier: new(1), MetricsIntervalS: 60})
		is(other, api.Settings{})
		if second, still := cursors(); second == first || still != same {
			t.Errorf("the cursors went from %s, %s to %s, %s", first, same, second, still)
		}

		setAll(t, f, api.Settings{Tier: new(2), LogLevel: api.LogDebug, Servers: []string{"https://b", "https://a"}})
		is(one, api.Settings{Tier: new(1), MetricsIntervalS: 60, LogLevel: api.LogDebug, Servers: []string{"https://b", "https://a"}})
		is(other, api.Settings{Tier: new(2), LogLevel: api.LogDebug, Servers: []string{"https://b", "https://a"}})
		if all, err := f.NodeConfig.Settings(t.Context(), api.SettingsRequest{}); err != nil || *all.Tier != 2 {
			t.Errorf("of all nodes: %+v, %v", all, err)
		}

		setAll(t, f, api.Settings{}) // the whole wish
		if err := set(t, one, api.Settings{}); err != nil {
			t.Fatal(err)
		}
		if a, b := cursors(); a != first || b != same {
			t.Errorf("with nothing set the cursors are %s and %s, and not as they were", a, b)
		}
		if n := get(t, f, one.ID); !reflect.DeepEqual(n.Settings, api.Settings{}) {
			t.Errorf("it still has %+v", n.Settings)
		}
	})
}

// A tier can be lowered, and raised again up to that of the install.
func TestTierIsLoweredOnly(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		deploy := api.SendCommandRequest{Kind: "deploy", Payload: json.RawMessage(`{"deployment_id": "d", "app_id": "a", "app": "a", "revision": 1, "image": "a:1"}`)}
		a := f.JoinWith(t, api.CreateJoinTokenRequest{Name: "web"}, api.JoinRequest{Tier: new(2)})
		free := f.Join(t, "free") // says no tier
		mayDeploy := func(what string, a *servertest.Agent, want bool) {
			t.Helper()
			deploy.Node = a.ID
			_, err := f.Commands.Send(t.Context(), deploy)
			if want && err != nil || !want && api.AsError(err).Code != api.TierTooLow {
				t.Errorf("%s: %v", what, err)
			}
		}
		mayDeploy("as installed", a, true)
		if err := set(t, a, api.Settings{Tier: new(1)}); err != nil {
			t.Fatal(err)
		}
		mayDeploy("lowered", a, false)
		servertest.WantCode(t, "above the install", set(t, a, api.Settings{Tier: new(3)}), api.TierTooLow)
		mayDeploy("after a refused change", a, false)
		if err := set(t, a, api.Settings{Tier: new(2)}); err != nil {
			t.Fatal(err)
		}
		mayDeploy("raised again", a, true)
		setAll(t, f, api.Settings{Tier: new(0)})
		mayDeploy("its own word counts before that of all", a, true)
		mayDeploy("that of all", free, false)
		setAll(t, f, api.Settings{Tier: new(3)})
		mayDeploy("all may do more than its install", f.JoinWith(t, api.CreateJoinTokenRequest{}, api.JoinRequest{Tier: new(1)}), false)

		if _, err := f.Enroll.Revoke(t.Context(), api.RevokeNodeRequest{Node: a.ID}); err != nil {
			t.Fatal(err)
		}
		servertest.WantCode(t, "a node that is out", set(t, a, api.Settings{}), api.NodeInactive)
	})
}

// Each config has a higher number than what the node has, whatever became of the
// server's clock or of its database.
func TestConfigIsAlwaysNewer(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	a := f.Join(t, "web")
	_, last := toldTo(t, a, 0)
	if last != f.Clock.Now().UnixMilli() {
		t.Errorf("its number is %d, and not the time", last)
	}
	for what, move := range map[string]time.Duration{
		"within one moment": 0, "a day later": 24 * time.Hour, "the clock was set back by a year": -365 * 24 * time.Hour,
	} {
		f.Clock.Advance(move)
		if _, next := toldTo(t, a, last); next <= last {
			t.Errorf("%s: %d after %d", what, next, last)
		} else {
			last = next
		}
	}
}

// A node is told how to work before its approval, too, and of no work.
func TestConfigBeforeTheApproval(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	a := f.JoinUnapproved(t, api.CreateJoinTokenRequest{Name: "web"}, api.JoinRequest{})
	if c := a.Heartbeat(t, api.HeartbeatRequest{}).Cursors; c.Config == "" || c.Commands != nil || c.Logs != nil || c.Secrets != nil || c.Access != nil {
		t.Errorf("the cursors are %+v", c)
	}
}

// Who is out is told so in the server's own word: for this node alone.
func TestRevokedWordIsSigned(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	a, other := f.Join(t, "web"), f.Join(t, "other")
	if err := seal.VerifyRevoked(f.Authorize(t, a.ID), a.ID, f.SigningKeys()); err == nil {
		t.Error("an active node is out")
	}
	if _, err := f.Enroll.Revoke(t.Context(), api.RevokeNodeRequest{Node: a.ID}); err != nil {
		t.Fatal(err)
	}
	out := f.Authorize(t, a.ID)
	if err := seal.VerifyRevoked(out, a.ID, f.SigningKeys()); err != nil {
		t.Errorf("%v: %v", out, err)
	}
	servertest.WantCode(t, "for another node", seal.VerifyRevoked(out, other.ID, f.SigningKeys()), api.SignatureInvalid)
	_, err := other.Enroll.Leave(other.Context(t.Context()), api.LeaveRequest{})
	if err == nil {
		err = seal.VerifyRevoked(f.Authorize(t, other.ID), other.ID, f.SigningKeys())
	}
	if err != nil {
		t.Errorf("of a node that left: %v", err)
	}
}

// The operator sees whether a node works as it was told, and since when.
func TestConfigInForce(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	a := f.Join(t, "web")
	is := func(what, status, reason string) {
		t.Helper()
		if c := condition(t, get(t, f, a.ID), api.ConditionConfig); string(c.Status) != status || c.Reason != reason {
			t.Errorf("%s: %+v", what, c)
		}
	}
	is("before it has called", "Unknown", "NotConnected")
	a.Heartbeat(t, api.HeartbeatRequest{})
	is("before it has said what it can", "Unknown", "NotReported")
	a.Heartbeat(t, api.HeartbeatRequest{Hello: &api.Hello{OS: "linux"}})
	is("a simple agent", "Unknown", "AgentDoesNotEcho")
	a.Heartbeat(t, api.HeartbeatRequest{Hello: &api.Hello{Capabilities: []string{api.CapabilityConfigDigest}}})
	is("before it has asked", "False", "NotEchoed")
	c, _ := toldTo(t, a, 0)
	a.Heartbeat(t, api.HeartbeatRequest{ConfigDigest: c.Digest})
	is("in force", "True", "Echoed")
	since := f.Clock.Now()
	f.Clock.Advance(api.HeartbeatInterval)
	a.Heartbeat(t, api.HeartbeatRequest{ConfigDigest: c.Digest})
	if got := condition(t, get(t, f, a.ID), api.ConditionConfig); !got.Since.Equal(since) {
		t.Errorf("it holds since %v, not %v", got.Since, since)
	}
	if err := set(t, a, api.Settings{Tier: new(1)}); err != nil {
		t.Fatal(err)
	}
	is("told anew", "False", "NotEchoed")
	f.Clock.Advance(window)
	is("silent", "Unknown", "NotConnected")
}
