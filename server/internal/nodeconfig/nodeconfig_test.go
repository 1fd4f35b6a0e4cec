package nodeconfig_test

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

// fetchConfig fetches and verifies the config for an agent whose current config
// has the given sequence number.
func fetchConfig(t *testing.T, a *servertest.Agent, after int64) (c api.Config, seq int64) {
	t.Helper()
	e, err := a.NodeConfig.Config(a.Context(t.Context()), api.DocumentRequest{After: after})
	if err != nil {
		t.Fatal(err)
	}
	a.OpenEnvelope(t, seal.TagConfig, e, &c)
	return c, e.Seq
}

func putGlobalSettings(t *testing.T, f *servertest.Fleet, s api.Settings) {
	t.Helper()
	if _, err := f.NodeConfig.PutSettings(t.Context(), api.PutSettingsRequest{Settings: s}); err != nil {
		t.Fatal(err)
	}
}

func putNodeSettings(t *testing.T, a *servertest.Agent, s api.Settings) error {
	t.Helper()
	_, err := a.NodeConfig.PutNodeSettings(t.Context(), api.PutNodeSettingsRequest{Node: a.Name, Settings: s})
	return err
}

// Node settings override global settings field by field, and a node's cursor
// changes only when its merged config does.
func TestNodeSettingsOverrideGlobal(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		one, other := f.Join(t, "one"), f.Join(t, "other")
		cursors := func() (string, string) {
			t.Helper()
			var req api.HeartbeatRequest
			return one.Heartbeat(t, req).Cursors.Config, other.Heartbeat(t, req).Cursors.Config
		}
		check := func(a *servertest.Agent, want api.Settings) {
			t.Helper()
			c, _ := fetchConfig(t, a, 0)
			node := f.Node(t, a.ID)
			if !reflect.DeepEqual(c.Settings, want) || !reflect.DeepEqual(*node.Config, c) {
				t.Errorf("%s: fetched config = %+v, Node.Config = %+v; want %+v", a.Name, c, node.Config, want)
			}
			if cursor := a.Heartbeat(t, api.HeartbeatRequest{}).Cursors.Config; cursor != c.Digest || cursor == "" {
				t.Errorf("config cursor = %q, want the digest %q", cursor, c.Digest)
			}
		}
		check(one, api.Settings{})
		first, otherFirst := cursors()

		if err := putNodeSettings(t, one, api.Settings{Tier: new(1), MetricsIntervalS: 60}); err != nil {
			t.Fatal(err)
		}
		check(one, api.Settings{Tier: new(1), MetricsIntervalS: 60})
		check(other, api.Settings{})
		if second, otherSecond := cursors(); second == first || otherSecond != otherFirst {
			t.Errorf("cursors changed from %s, %s to %s, %s; want only the first to change",
				first, otherFirst, second, otherSecond)
		}

		putGlobalSettings(t, f, api.Settings{
			Tier: new(2), LogLevel: api.LogDebug, Servers: []string{"https://b", "https://a"},
		})
		check(one, api.Settings{
			Tier: new(1), MetricsIntervalS: 60, LogLevel: api.LogDebug, Servers: []string{"https://b", "https://a"},
		})
		check(other, api.Settings{Tier: new(2), LogLevel: api.LogDebug, Servers: []string{"https://b", "https://a"}})
		if all, err := f.NodeConfig.Settings(t.Context(), api.SettingsRequest{}); err != nil || *all.Tier != 2 {
			t.Errorf("Settings() = %+v, %v; want tier 2", all, err)
		}

		putGlobalSettings(t, f, api.Settings{}) // replaces all fields
		if err := putNodeSettings(t, one, api.Settings{}); err != nil {
			t.Fatal(err)
		}
		if a, b := cursors(); a != first || b != otherFirst {
			t.Errorf("cursors after clearing settings = %s, %s; want the initial values", a, b)
		}
		if n := f.Node(t, one.ID); !reflect.DeepEqual(n.Settings, api.Settings{}) {
			t.Errorf("Settings = %+v, want none", n.Settings)
		}
	})
}

func TestTierCannotExceedTierSetAtJoin(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		deploy := api.SendCommandRequest{
			Kind: "deploy",
			Payload: json.RawMessage(
				`{"deployment_id": "d", "app_id": "a", "app": "a", "revision": 1,
				"spec": {"services": {"a": {"image": "a:1"}}}}`),
		}
		a := f.JoinWith(t, api.CreateJoinTokenRequest{Name: "web"}, api.JoinRequest{Tier: new(2)})
		unrestricted := f.Join(t, "free") // reports no tier
		wantDeployAllowed := func(desc string, a *servertest.Agent, want bool) {
			t.Helper()
			deploy.Node = a.ID
			_, err := f.Commands.Send(servertest.Admin(t), deploy)
			if want && err != nil || !want && api.AsError(err).Code != api.TierTooLow {
				t.Errorf("%s: Send() = %v, want allowed = %v", desc, err, want)
			}
		}
		wantDeployAllowed("tier set at join", a, true)
		if err := putNodeSettings(t, a, api.Settings{Tier: new(1)}); err != nil {
			t.Fatal(err)
		}
		wantDeployAllowed("lowered", a, false)
		servertest.WantCode(t, "above the tier set at join",
			putNodeSettings(t, a, api.Settings{Tier: new(3)}), api.TierTooLow)
		wantDeployAllowed("after a rejected change", a, false)
		if err := putNodeSettings(t, a, api.Settings{Tier: new(2)}); err != nil {
			t.Fatal(err)
		}
		wantDeployAllowed("raised again", a, true)
		putGlobalSettings(t, f, api.Settings{Tier: new(0)})
		wantDeployAllowed("node tier overrides global tier", a, true)
		wantDeployAllowed("global tier", unrestricted, false)
		putGlobalSettings(t, f, api.Settings{Tier: new(3)})
		wantDeployAllowed("global tier above the tier set at join",
			f.JoinWith(t, api.CreateJoinTokenRequest{}, api.JoinRequest{Tier: new(1)}), false)

		if _, err := f.Enroll.Revoke(t.Context(), api.RevokeNodeRequest{Node: a.ID}); err != nil {
			t.Fatal(err)
		}
		servertest.WantCode(t, "revoked node", putNodeSettings(t, a, api.Settings{}), api.NodeInactive)
	})
}

func TestConfigSeqAlwaysIncreases(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	a := f.Join(t, "web")
	_, last := fetchConfig(t, a, 0)
	if last != f.Clock.Now().UnixMilli() {
		t.Errorf("seq = %d, want the current time in milliseconds", last)
	}
	for desc, offset := range map[string]time.Duration{
		"same instant": 0, "a day later": 24 * time.Hour, "clock moved back a year": -365 * 24 * time.Hour,
	} {
		f.Clock.Advance(offset)
		if _, next := fetchConfig(t, a, last); next <= last {
			t.Errorf("%s: seq = %d, want more than %d", desc, next, last)
		} else {
			last = next
		}
	}
}

func TestUnapprovedNodeGetsConfigCursor(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	a := f.JoinUnapproved(t, api.CreateJoinTokenRequest{Name: "web"}, api.JoinRequest{})
	c := a.Heartbeat(t, api.HeartbeatRequest{}).Cursors
	if c.Config == "" || c.Commands != nil || c.Logs != nil || c.Secrets != nil || c.Access != nil {
		t.Errorf("cursors = %+v, want config but no commands, logs, secrets or access", c)
	}
}

func TestConfigCondition(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	a := f.Join(t, "web")
	check := func(desc, status, reason string) {
		t.Helper()
		c := servertest.Condition(t, f.Node(t, a.ID), api.ConditionConfig)
		if string(c.Status) != status || c.Reason != reason {
			t.Errorf("%s: condition = %+v, want %s %s", desc, c, status, reason)
		}
	}
	check("before the first heartbeat", "Unknown", "NotConnected")
	a.Heartbeat(t, api.HeartbeatRequest{})
	check("before hello", "Unknown", "NotReported")
	a.Heartbeat(t, api.HeartbeatRequest{Hello: &api.Hello{OS: "linux"}})
	check("agent without the capability", "Unknown", "NotReported")
	if c := servertest.Condition(t, f.Node(t, a.ID), api.ConditionConfig); !strings.Contains(c.Message, "upgrade") {
		t.Errorf("agent without the capability: message = %q, want advice to upgrade", c.Message)
	}
	a.Heartbeat(t, api.HeartbeatRequest{Hello: &api.Hello{Capabilities: []string{api.CapabilityConfigDigest}}})
	check("before fetching the config", "False", "NotApplied")
	c, _ := fetchConfig(t, a, 0)
	a.Heartbeat(t, api.HeartbeatRequest{ConfigDigest: c.Digest})
	check("config applied", "True", "Applied")
	since := f.Clock.Now()
	f.Clock.Advance(api.HeartbeatInterval)
	a.Heartbeat(t, api.HeartbeatRequest{ConfigDigest: c.Digest})
	if got := servertest.Condition(t, f.Node(t, a.ID), api.ConditionConfig); !got.Since.Equal(since) {
		t.Errorf("Since = %v, want %v", got.Since, since)
	}
	if err := putNodeSettings(t, a, api.Settings{Tier: new(1)}); err != nil {
		t.Fatal(err)
	}
	check("settings changed", "False", "NotApplied")
	f.Clock.Advance(servertest.OfflineAfter)
	check("offline", "Unknown", "NotConnected")
}
