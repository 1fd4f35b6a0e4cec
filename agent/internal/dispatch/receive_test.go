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

var errNoAnswer = &net.OpError{Op: "read", Err: errors.New("connection reset by peer")}

// An unverifiable item has no trustworthy ID, so it is neither acked nor
// rejected. It produces an event and does not block later commands.
func TestWhatCannotBeBelievedIsAnEvent(t *testing.T) {
	nested := strings.Repeat("[", 10_000) + strings.Repeat("]", 10_000)
	change := func(do func(*api.CommandItem)) func(r *rig) json.RawMessage {
		return func(r *rig) json.RawMessage {
			var item api.CommandItem
			if err := json.Unmarshal(r.stopOf("cmd_bad", "a", "bad"), &item); err != nil {
				r.t.Fatal(err)
			}
			do(&item)
			text, err := json.Marshal(item)
			if err != nil {
				r.t.Fatal(err)
			}
			return text
		}
	}
	signed := func(document string) func(r *rig) json.RawMessage {
		return func(r *rig) json.RawMessage { return r.sign("node_1", document) }
	}
	raw := func(text string) func(r *rig) json.RawMessage {
		return func(*rig) json.RawMessage { return json.RawMessage(text) }
	}
	for name, item := range map[string]func(r *rig) json.RawMessage{
		"number":        raw(`7`),
		"null":          raw(`null`),
		"empty":         raw(``),
		"truncated":     raw(`{"data": "`),
		"NULs":          raw("\x00\x00"),
		"HTML":          raw(`<html>`),
		"deeply nested": raw(nested),
		"wrong types":   raw(`{"data": {}, "seq": "1", "signature": 7, "key": []}`),
		"forged seq":    change(func(i *api.CommandItem) { i.Seq++ }),
		"forged data":   change(func(i *api.CommandItem) { i.Data = strings.Replace(i.Data, "bad", "web", 1) }),
		"unknown key":   change(func(i *api.CommandItem) { i.Key = "k" }),
		"no signature":  change(func(i *api.CommandItem) { i.Signature = nil }),
		"seq 0":         change(func(i *api.CommandItem) { i.Seq = 0 }),
		"replaced data": change(func(i *api.CommandItem) { i.Data = `{}` }),
		"wrong node": func(r *rig) json.RawMessage {
			return r.sign("node_2", `{"id": "cmd_bad", "kind": "stop", "expires_at": "2100-01-01T00:00:00Z"}`)
		},
		"wrong envelope tag": func(r *rig) json.RawMessage {
			text, err := json.Marshal(r.signer.Sign(seal.TagTrust, "node_1", 7, []byte(`{"id": "cmd_bad"}`)))
			if err != nil {
				r.t.Fatal(err)
			}
			return text
		},
		"wrong signer": func(r *rig) json.RawMessage {
			return newRig(r.t, "").stopOf("cmd_bad", "a", "bad")
		},
		"signed, not JSON":   signed(`stop`),
		"signed, null":       signed(`null`),
		"signed, no id":      signed(`{"kind": "stop"}`),
		"signed, long id":    signed(`{"kind": "stop", "id": "` + strings.Repeat("x", 40_000) + `"}`),
		"signed, numeric id": signed(`{"kind": "stop", "id": 7}`),
		"signed, nested":     signed(`{"kind": "stop", "id": "cmd_bad", "expires_at": "2100-01-01T00:00:00Z", "payload": ` + nested + `}`),
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(r *rig) {
				bad := item(r)
				r.take(r.stopOf("cmd_1", "a", "before"), bad, r.stopOf("cmd_2", "a", "after"))
				r.Wait()
				r.saw("before", "after")
				r.noticed("command_not_verified")
				if e := r.entry("cmd_bad"); e != nil || !slices.Equal(r.asked, []string{"cmd_1", "cmd_2"}) {
					t.Errorf("entry = %+v, acks = %v; want the bad item ignored", e, r.asked)
				}
			})
		})
	}
}

func TestWhatMayNotRunIsRejectedWithoutAnAck(t *testing.T) {
	operate := int(api.TierOperate)
	stop := names("a", "bad")
	for name, c := range map[string]struct {
		kind, payload string
		tier          *int
		change        func(*api.Command)
		reason, words string
	}{
		"unknown kind":  {kind: "shell", payload: stop, reason: "invalid", words: `unsupported command kind "shell"`},
		"no kind":       {payload: stop, reason: "invalid"},
		"missing field": {kind: "stop", payload: `{}`, reason: "invalid", words: "app_id"},
		"empty payload": {kind: "stop", payload: `null`, reason: "invalid", words: "app_id"},
		"array payload": {kind: "stop", payload: `[]`, reason: "invalid", words: "not one of stop"},
		"wrong type":    {kind: "stop", payload: `{"app_id": 7, "app": "bad"}`, reason: "invalid", words: "not one of stop"},
		"invalid field": {kind: "deploy", payload: strings.Replace(deployment("a", "bad"), `"x"`, `"a b"`, 1), reason: "invalid", words: "image"},
		"wrong payload": {kind: "deploy", payload: stop, reason: "invalid", words: "deployment_id"},
		"tier too low":  {kind: "deploy", payload: deployment("a", "bad"), tier: &operate, reason: "tier_too_low", words: "deploy requires tier 2, but this node allows tier 1"},
		"no expires_at": {kind: "stop", payload: stop, change: func(c *api.Command) { c.ExpiresAt = time.Time{} }, reason: "invalid", words: "expires_at"},
		"300 KB":        {kind: "stop", payload: `{"app_id": "a", "app": "bad", "more": "` + strings.Repeat("x", 300_000) + `"}`, reason: "too_large", words: "262144"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(r *rig) {
				r.tier = c.tier
				r.restart()
				bad := r.command("cmd_bad", c.kind, c.payload)
				if c.change != nil {
					c.change(&bad)
				}
				r.take(r.item(bad), r.stopOf("cmd_2", "a", "after"))
				r.Wait()
				r.saw("after")
				result := r.ended("cmd_bad", api.OutcomeRejected, c.reason)
				if !strings.Contains(result.Error, c.words) || result.StartedAt != nil || result.Attempt != 0 {
					t.Errorf("result = %+v, want no attempts and an error containing %q", result, c.words)
				}
				if !slices.Equal(r.asked, []string{"cmd_2"}) || r.done != 2 || len(r.events) != 0 {
					t.Errorf("acks = %v, results = %d, events = %v; want [cmd_2], 2, none", r.asked, r.done, r.events)
				}
				r.restart()
				r.take()
				r.Wait()
				r.saw("after")
			})
		})
	}
}

// A malformed expires_at or start_by must not be treated as "no deadline". The
// command is rejected and later pruned like any other.
func TestExpiryThatCannotBeRead(t *testing.T) {
	const good = `"expires_at": "2000-01-01T01:00:00Z", ` // one hour after synctest's start time
	for _, times := range []string{
		`"expires_at": ""`, `"expires_at": "soon"`, `"expires_at": 0`, `"expires_at": -1`, `"expires_at": null`, `"expires_at": {}`,
		`"expires_at": "2100-01-01"`, `"expires_at": "2100-13-01T00:00:00Z"`, good + `"start_by": ""`, good + `"start_by": "soon"`, good + `"start_by": 0`,
	} {
		t.Run(times, func(t *testing.T) {
			bubble(t, func(r *rig) {
				r.take(r.sign("node_1", `{"kind": "stop", "id": "cmd_bad", "payload": `+names("a", "bad")+`, `+times+`}`), r.stopOf("cmd_2", "a", "after"))
				r.Wait()
				r.saw("after")
				r.ended("cmd_bad", api.OutcomeRejected, "invalid")
				if err := errors.Join(r.journal.Confirm("cmd_bad"), sleep(r.ctx, 8*24*time.Hour), r.journal.Prune()); err != nil || r.entry("cmd_bad") != nil {
					t.Errorf("entry was not pruned after a week: %v", err)
				}
			})
		})
	}
}

func TestDeepMembersThatNobodyKnowsAreIgnored(t *testing.T) {
	bubble(t, func(r *rig) {
		nested := strings.Repeat("[", 9_000) + strings.Repeat("]", 9_000)
		r.take(r.item(r.command("cmd_1", "stop", `{"app_id": "a", "app": "web", "future_field": `+nested+`}`)))
		r.Wait()
		r.ended("cmd_1", api.OutcomeSucceeded, "")
	})
}

func TestRefusedAckNeverRuns(t *testing.T) {
	for _, code := range []api.Code{api.CommandExpired, api.CommandCanceled, api.CommandFinished, api.CommandLost, api.AckedElsewhere, api.NotFound} {
		t.Run(string(code), func(t *testing.T) {
			bubble(t, func(r *rig) {
				r.answers(func(id string) error {
					if id == "cmd_1" {
						return api.Errorf(code, "no")
					}
					return nil
				})
				first := r.stopOf("cmd_1", "a", "refused")
				r.take(first, r.stopOf("cmd_2", "a", "after"))
				r.Wait()
				r.answers(func(string) error { return nil })
				r.take(first) // redelivered; an ack would now succeed
				r.restart()
				r.take(first)
				r.Wait()
				r.saw("after")
				r.at("cmd_1", journal.Refused)
				if e := r.entry("cmd_1"); e.Reason != string(code) || e.Result != nil || !slices.Equal(r.asked, []string{"cmd_1", "cmd_2"}) {
					t.Errorf("entry = %+v, acks = %v; want a refusal without a result and one ack each", e, r.asked)
				}
			})
		})
	}
}

// Only a definitive error from the server refuses a command. After any other
// error, the command and those behind it wait for a retry.
func TestUnansweredAckIsAskedAgain(t *testing.T) {
	for name, failure := range map[string]error{
		"network":      errNoAnswer,
		"intermediary": &client.IntermediaryError{Status: 403},
		"unavailable":  api.Errorf(api.Unavailable, "later"),
		"unknown node": api.Errorf(api.NodeUnknown, "unknown node"),
		"revoked":      api.Errorf(api.NodeRevoked, "revoked"),
		"unknown code": api.Errorf("future_code", "from a newer server"),
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(r *rig) {
				r.answers(func(string) error { return failure })
				items := []json.RawMessage{r.stopOf("cmd_1", "a", "one"), r.stopOf("cmd_2", "b", "two")}
				if err := r.Receive(r.ctx, items); !errors.Is(err, failure) {
					t.Errorf("Receive() = %v, want %v", err, failure)
				}
				r.restart()
				r.Wait()
				r.saw()
				r.at("cmd_1", journal.Received)
				r.at("cmd_2", journal.Received)
				if !slices.Equal(r.asked, []string{"cmd_1"}) {
					t.Errorf("acks = %v, want [cmd_1]", r.asked)
				}
				r.answers(func(string) error { return nil })
				r.take() // the server may not redeliver, so the retry must come from the journal
				r.Wait()
				r.ended("cmd_1", api.OutcomeSucceeded, "")
				r.ended("cmd_2", api.OutcomeSucceeded, "")
			})
		})
	}
}

func TestServerThatFailsAtOneCommand(t *testing.T) {
	bubble(t, func(r *rig) {
		r.answers(func(id string) error {
			if id == "cmd_1" {
				return api.Errorf(api.Internal, "injected failure")
			}
			return nil
		})
		err := r.Receive(r.ctx, []json.RawMessage{
			r.stopOf("cmd_1", "a", "first"), r.stopOf("cmd_2", "b", "other"), r.stopOf("cmd_3", "a", "second"),
		})
		if !errors.Is(err, api.Internal) {
			t.Errorf("Receive() = %v, want api.Internal so that the caller retries", err)
		}
		r.Wait()
		r.saw("other")
		r.answers(func(string) error { return nil })
		r.take()
		r.Wait()
		r.saw("other", "first", "second")
	})
}

func TestRedeliveredCommandDoesNotRunAgain(t *testing.T) {
	bubble(t, func(r *rig) {
		item := r.stopOf("cmd_1", "a", "web")
		r.take(item, item)
		r.take(item)
		r.Wait()
		r.take(item)
		r.restart()
		r.take(item, item)
		r.Wait()
		r.saw("web")
		r.ended("cmd_1", api.OutcomeSucceeded, "")
		if r.done != 1 || len(r.events) != 0 {
			t.Errorf("results = %d, events = %v; want 1, none", r.done, r.events)
		}
		// A server restored from a backup redelivers finished commands. The
		// agent resends their results.
		if err := r.journal.Confirm("cmd_1"); err != nil {
			t.Fatal(err)
		}
		r.take(item)
		r.Wait()
		r.saw("web")
		r.at("cmd_1", journal.Finished)
		if r.done != 2 {
			t.Errorf("no notification to resend the result")
		}
	})
}

func TestSameIDWithOtherContentIsRefused(t *testing.T) {
	for _, step := range []string{"running", "finished", "confirmed"} {
		t.Run(step, func(t *testing.T) {
			bubble(t, func(r *rig) {
				if step == "running" {
					r.handle = r.slowly
				}
				r.take(r.stopOf("cmd_1", "a", "web"))
				synctest.Wait() // let it start
				if step != "running" {
					r.Wait()
				}
				if step == "confirmed" {
					if err := r.journal.Confirm("cmd_1"); err != nil {
						t.Fatal(err)
					}
				}
				before := r.entry("cmd_1").Step
				r.take(r.stopOf("cmd_1", "a", "other"), r.stopOf("cmd_2", "b", "good"))
				r.noticed("command_conflict", "cmd_1", "was refused")
				if step != "running" {
					r.at("cmd_1", before)
				}
				r.Wait()
				r.saw("web", "good")
			})
		})
	}
}

func TestMissingKindsAreNamed(t *testing.T) {
	bubble(t, func(r *rig) {
		if missing := r.UnhandledKinds(); len(missing) != 0 {
			t.Errorf("UnhandledKinds() = %v, want none", missing)
		}
		r.without = "stop"
		r.restart()
		if missing := r.UnhandledKinds(); fmt.Sprint(missing) != "[stop]" {
			t.Errorf("UnhandledKinds() = %v, want [stop]", missing)
		}
	})
}
