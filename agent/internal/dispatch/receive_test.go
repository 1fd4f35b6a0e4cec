package dispatch_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/journal"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/api/seal"
)

var errNetwork = &net.OpError{Op: "read", Err: errors.New("connection reset by peer")}

// An unverifiable item has no trustworthy ID, so it is neither acked nor
// rejected. It produces an event and does not block later commands.
func TestUnverifiableItemRecordsEvent(t *testing.T) {
	nested := strings.Repeat("[", 10_000) + strings.Repeat("]", 10_000)
	mutate := func(fn func(*api.CommandItem)) func(f *fixture) json.RawMessage {
		return func(f *fixture) json.RawMessage {
			var item api.CommandItem
			if err := json.Unmarshal(f.stopItem("cmd_bad", "a", "bad"), &item); err != nil {
				f.t.Fatal(err)
			}
			fn(&item)
			data, err := json.Marshal(item)
			if err != nil {
				f.t.Fatal(err)
			}
			return data
		}
	}
	signed := func(document string) func(f *fixture) json.RawMessage {
		return func(f *fixture) json.RawMessage { return f.sign("node_1", document) }
	}
	raw := func(text string) func(f *fixture) json.RawMessage {
		return func(*fixture) json.RawMessage { return json.RawMessage(text) }
	}
	for name, item := range map[string]func(f *fixture) json.RawMessage{
		"number":        raw(`7`),
		"null":          raw(`null`),
		"empty":         raw(``),
		"truncated":     raw(`{"data": "`),
		"NULs":          raw("\x00\x00"),
		"HTML":          raw(`<html>`),
		"deeply nested": raw(nested),
		"wrong types":   raw(`{"data": {}, "seq": "1", "signature": 7, "key": []}`),
		"forged seq":    mutate(func(i *api.CommandItem) { i.Seq++ }),
		"forged data":   mutate(func(i *api.CommandItem) { i.Data = strings.Replace(i.Data, "bad", "web", 1) }),
		"unknown key":   mutate(func(i *api.CommandItem) { i.Key = "k" }),
		"no signature":  mutate(func(i *api.CommandItem) { i.Signature = nil }),
		"seq 0":         mutate(func(i *api.CommandItem) { i.Seq = 0 }),
		"replaced data": mutate(func(i *api.CommandItem) { i.Data = `{}` }),
		"wrong node": func(f *fixture) json.RawMessage {
			return f.sign("node_2", `{"id": "cmd_bad", "kind": "stop", "expires_at": "2100-01-01T00:00:00Z"}`)
		},
		"wrong envelope tag": func(f *fixture) json.RawMessage {
			data, err := json.Marshal(f.signer.Sign(seal.TagTrust, "node_1", 7, []byte(`{"id": "cmd_bad"}`)))
			if err != nil {
				f.t.Fatal(err)
			}
			return data
		},
		"wrong signer": func(f *fixture) json.RawMessage {
			return newFixture(f.t, "").stopItem("cmd_bad", "a", "bad")
		},
		"signed, not JSON":   signed(`stop`),
		"signed, null":       signed(`null`),
		"signed, no id":      signed(`{"kind": "stop"}`),
		"signed, long id":    signed(`{"kind": "stop", "id": "` + strings.Repeat("x", 40_000) + `"}`),
		"signed, numeric id": signed(`{"kind": "stop", "id": 7}`),
		"signed, nested": signed(
			`{"kind": "stop", "id": "cmd_bad", "expires_at": "2100-01-01T00:00:00Z", "payload": ` + nested + `}`),
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, func(f *fixture) {
				bad := item(f)
				f.receive(f.stopItem("cmd_1", "a", "before"), bad, f.stopItem("cmd_2", "a", "after"))
				f.Wait()
				f.wantRuns("before", "after")
				f.wantEvent("command_not_verified")
				if e := f.entry("cmd_bad"); e != nil || !slices.Equal(f.acks, []string{"cmd_1", "cmd_2"}) {
					t.Errorf("entry = %+v, acks = %v; want the bad item ignored", e, f.acks)
				}
			})
		})
	}
}

func TestInvalidCommandIsRejectedWithoutAck(t *testing.T) {
	operate := int(api.TierOperate)
	stop := appPayload("a", "bad")
	for name, c := range map[string]struct {
		kind, payload  string
		tier           *int
		mutate         func(*api.Command)
		reason, substr string
	}{
		"unknown kind":  {kind: "shell", payload: stop, reason: "invalid", substr: `unsupported command kind "shell"`},
		"no kind":       {payload: stop, reason: "invalid"},
		"missing field": {kind: "stop", payload: `{}`, reason: "invalid", substr: "app_id"},
		"empty payload": {kind: "stop", payload: `null`, reason: "invalid", substr: "app_id"},
		"array payload": {kind: "stop", payload: `[]`, reason: "invalid", substr: "invalid stop payload"},
		"wrong type": {
			kind: "stop", payload: `{"app_id": 7, "app": "bad"}`, reason: "invalid", substr: "invalid stop payload",
		},
		"invalid field": {
			kind:    "deploy",
			payload: strings.Replace(deployPayload("a", "bad"), `"x"`, `"a b"`, 1),
			reason:  "invalid",
			substr:  "image",
		},
		"wrong payload": {kind: "deploy", payload: stop, reason: "invalid", substr: "deployment_id"},
		"tier too low": {
			kind:    "deploy",
			payload: deployPayload("a", "bad"),
			tier:    &operate,
			reason:  "tier_too_low",
			substr:  "deploy requires tier 2, but this node allows tier 1",
		},
		"no expires_at": {
			kind:    "stop",
			payload: stop,
			mutate:  func(c *api.Command) { c.ExpiresAt = time.Time{} },
			reason:  "invalid",
			substr:  "expires_at",
		},
		"oversized payload": {
			kind:    "stop",
			payload: `{"app_id": "a", "app": "bad", "more": "` + strings.Repeat("x", 300_000) + `"}`,
			reason:  "too_large",
			substr:  "262144",
		},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, func(f *fixture) {
				f.tier = c.tier
				f.restart()
				bad := f.command("cmd_bad", c.kind, c.payload)
				if c.mutate != nil {
					c.mutate(&bad)
				}
				f.receive(f.item(bad), f.stopItem("cmd_2", "a", "after"))
				f.Wait()
				f.wantRuns("after")
				result := f.wantResult("cmd_bad", api.OutcomeRejected, c.reason)
				if !strings.Contains(result.Error, c.substr) || result.StartedAt != nil || result.Attempt != 0 {
					t.Errorf("result = %+v, want no attempts and an error containing %q", result, c.substr)
				}
				if !slices.Equal(f.acks, []string{"cmd_2"}) || f.notifications != 2 || len(f.events) != 0 {
					t.Errorf("acks = %v, results = %d, events = %v; want [cmd_2], 2, none",
						f.acks, f.notifications, f.events)
				}
				f.restart()
				f.receive()
				f.Wait()
				f.wantRuns("after")
			})
		})
	}
}

// A malformed expires_at or start_by must not be treated as "no deadline". The
// command is rejected and later pruned like any other.
func TestMalformedDeadlineIsRejected(t *testing.T) {
	const validExpiry = `"expires_at": "2000-01-01T01:00:00Z", ` // one hour after synctest's start time
	for _, times := range []string{
		`"expires_at": ""`, `"expires_at": "soon"`, `"expires_at": 0`,
		`"expires_at": -1`, `"expires_at": null`, `"expires_at": {}`,
		`"expires_at": "2100-01-01"`, `"expires_at": "2100-13-01T00:00:00Z"`,
		validExpiry + `"start_by": ""`, validExpiry + `"start_by": "soon"`, validExpiry + `"start_by": 0`,
	} {
		t.Run(times, func(t *testing.T) {
			withFixture(t, func(f *fixture) {
				doc := `{"kind": "stop", "id": "cmd_bad", "payload": ` + appPayload("a", "bad") + `, ` + times + `}`
				f.receive(f.sign("node_1", doc), f.stopItem("cmd_2", "a", "after"))
				f.Wait()
				f.wantRuns("after")
				f.wantResult("cmd_bad", api.OutcomeRejected, "invalid")
				err := errors.Join(f.journal.Confirm("cmd_bad"), sleep(f.ctx, 8*24*time.Hour), f.journal.Prune())
				if err != nil || f.entry("cmd_bad") != nil {
					t.Errorf("entry was not pruned after a week: %v", err)
				}
			})
		})
	}
}

func TestDeeplyNestedUnknownFieldIsIgnored(t *testing.T) {
	withFixture(t, func(f *fixture) {
		nested := strings.Repeat("[", 9_000) + strings.Repeat("]", 9_000)
		f.receive(f.item(f.command("cmd_1", "stop", `{"app_id": "web", "app": "a", "future_field": `+nested+`}`)))
		f.Wait()
		f.wantResult("cmd_1", api.OutcomeSucceeded, "")
	})
}

func TestRefusedAckNeverRuns(t *testing.T) {
	for _, code := range []api.Code{
		api.CommandExpired, api.CommandCanceled, api.CommandFinished, api.CommandLost, api.AckedElsewhere, api.NotFound,
	} {
		t.Run(string(code), func(t *testing.T) {
			withFixture(t, func(f *fixture) {
				f.setAckFunc(func(id string) error {
					if id == "cmd_1" {
						return api.Errorf(code, "no")
					}
					return nil
				})
				first := f.stopItem("cmd_1", "a", "refused")
				f.receive(first, f.stopItem("cmd_2", "a", "after"))
				f.Wait()
				f.setAckFunc(func(string) error { return nil })
				f.receive(first) // redelivered; an ack would now succeed
				f.restart()
				f.receive(first)
				f.Wait()
				f.wantRuns("after")
				f.wantStep("cmd_1", journal.Refused)
				e := f.entry("cmd_1")
				if e.Reason != string(code) || e.Result != nil || !slices.Equal(f.acks, []string{"cmd_1", "cmd_2"}) {
					t.Errorf("entry = %+v, acks = %v; want a refusal without a result and one ack each", e, f.acks)
				}
			})
		})
	}
}

// Only a definitive error from the server refuses a command. After any other
// error, the command and those behind it wait for a retry.
func TestFailedAckIsRetried(t *testing.T) {
	for name, failure := range map[string]error{
		"network":      errNetwork,
		"intermediary": &client.IntermediaryError{Status: 403},
		"unavailable":  api.Errorf(api.Unavailable, "later"),
		"unknown node": api.Errorf(api.NodeUnknown, "unknown node"),
		"revoked":      api.Errorf(api.NodeRevoked, "revoked"),
		"unknown code": api.Errorf("future_code", "from a newer server"),
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, func(f *fixture) {
				f.setAckFunc(func(string) error { return failure })
				items := []json.RawMessage{f.stopItem("cmd_1", "a", "one"), f.stopItem("cmd_2", "b", "two")}
				if err := f.Receive(f.ctx, items); !errors.Is(err, failure) {
					t.Errorf("Receive() = %v, want %v", err, failure)
				}
				f.restart()
				f.Wait()
				f.wantRuns()
				f.wantStep("cmd_1", journal.Received)
				f.wantStep("cmd_2", journal.Received)
				if !slices.Equal(f.acks, []string{"cmd_1"}) {
					t.Errorf("acks = %v, want [cmd_1]", f.acks)
				}
				f.setAckFunc(func(string) error { return nil })
				f.receive() // the server may not redeliver, so the retry must come from the journal
				f.Wait()
				f.wantResult("cmd_1", api.OutcomeSucceeded, "")
				f.wantResult("cmd_2", api.OutcomeSucceeded, "")
			})
		})
	}
}

func TestServerErrorBlocksOnlyOneLane(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.setAckFunc(func(id string) error {
			if id == "cmd_1" {
				return api.Errorf(api.Internal, "injected failure")
			}
			return nil
		})
		err := f.Receive(f.ctx, []json.RawMessage{
			f.stopItem("cmd_1", "a", "first"), f.stopItem("cmd_2", "b", "other"), f.stopItem("cmd_3", "a", "second"),
		})
		if !errors.Is(err, api.Internal) {
			t.Errorf("Receive() = %v, want api.Internal so that the caller retries", err)
		}
		f.Wait()
		f.wantRuns("other")
		f.setAckFunc(func(string) error { return nil })
		f.receive()
		f.Wait()
		f.wantRuns("other", "first", "second")
	})
}

func TestRedeliveredCommandDoesNotRunAgain(t *testing.T) {
	withFixture(t, func(f *fixture) {
		item := f.stopItem("cmd_1", "a", "web")
		f.receive(item, item)
		f.receive(item)
		f.Wait()
		f.receive(item)
		f.restart()
		f.receive(item, item)
		f.Wait()
		f.wantRuns("web")
		f.wantResult("cmd_1", api.OutcomeSucceeded, "")
		if f.notifications != 1 || len(f.events) != 0 {
			t.Errorf("results = %d, events = %v; want 1, none", f.notifications, f.events)
		}
		// A server restored from a backup redelivers finished commands. The
		// agent resends their results.
		if err := f.journal.Confirm("cmd_1"); err != nil {
			t.Fatal(err)
		}
		f.receive(item)
		f.Wait()
		f.wantRuns("web")
		f.wantStep("cmd_1", journal.Finished)
		if f.notifications != 2 {
			t.Errorf("no notification to resend the result")
		}
	})
}

func TestConflictingDuplicateIsRefused(t *testing.T) {
	for _, step := range []string{"running", "finished", "confirmed"} {
		t.Run(step, func(t *testing.T) {
			withFixture(t, func(f *fixture) {
				if step == "running" {
					f.handle = f.slowHandler
				}
				f.receive(f.stopItem("cmd_1", "a", "web"))
				synctest.Wait() // let it start
				if step != "running" {
					f.Wait()
				}
				if step == "confirmed" {
					if err := f.journal.Confirm("cmd_1"); err != nil {
						t.Fatal(err)
					}
				}
				before := f.entry("cmd_1").Step
				f.receive(f.stopItem("cmd_1", "a", "other"), f.stopItem("cmd_2", "b", "good"))
				f.wantEvent("command_conflict", "cmd_1", "was refused")
				if step != "running" {
					f.wantStep("cmd_1", before)
				}
				f.Wait()
				f.wantRuns("web", "good")
			})
		})
	}
}

func TestUnhandledKinds(t *testing.T) {
	withFixture(t, func(f *fixture) {
		if missing := f.UnhandledKinds(); len(missing) != 0 {
			t.Errorf("UnhandledKinds() = %v, want none", missing)
		}
		f.omitKind = "stop"
		f.restart()
		if missing := f.UnhandledKinds(); fmt.Sprint(missing) != "[stop]" {
			t.Errorf("UnhandledKinds() = %v, want [stop]", missing)
		}
	})
}

func TestUnmetRequirementsAreRejected(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.setTier(api.TierDeploy)
		deploy := func(id, after, field string) json.RawMessage {
			return f.item(f.command(id, "deploy", strings.Replace(deployPayload("a", "a"), after, after+", "+field, 1)))
		}
		future := f.command("cmd_1", "stop", appPayload("a", "a"))
		future.Requires = []string{api.CapabilityAppServices, "future"}
		f.receive(f.item(future),
			deploy("cmd_2", `"x"`, `"future": true`),
			deploy("cmd_3", `"x"`, `"container": {"privileged": true}`),
			deploy("cmd_4", `"dep_1"`, `"host_access": true`))
		f.Wait()
		f.wantResult("cmd_1", api.OutcomeRejected, "capability_missing")
		f.wantResult("cmd_2", api.OutcomeRejected, "invalid")
		f.wantResult("cmd_3", api.OutcomeRejected, "tier_too_low")
		f.wantResult("cmd_4", api.OutcomeRejected, "tier_too_low")
		f.wantRuns()
	})
}
