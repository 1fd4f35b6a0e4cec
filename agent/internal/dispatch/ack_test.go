package dispatch_test

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/journal"
	"github.com/beckon-fleet/beckon/api"
)

// queueBehindSlowCommand queues cmd_2 behind a command that runs for the given duration.
// If mutate is not nil, it modifies cmd_2 first.
func (f *fixture) queueBehindSlowCommand(wait time.Duration, mutate func(*api.Command)) {
	f.t.Helper()
	f.handle = func(ctx context.Context, app string) ([]string, error) {
		if app == "first" {
			return nil, sleep(ctx, wait)
		}
		return nil, nil
	}
	c := f.command("cmd_2", "stop", appPayload("a", "second"))
	if mutate != nil {
		mutate(&c)
	}
	f.receive(f.stopItem("cmd_1", "a", "first"), f.item(c))
	synctest.Wait()
}

func (f *fixture) ackCount(id string) (n int) {
	f.locked(func() {
		for _, candidate := range f.acks {
			if candidate == id {
				n++
			}
		}
	})
	return n
}

// An ack is valid for one minute, so that a machine restored from a snapshot
// does not rerun commands.
func TestExpiredAckIsRenewed(t *testing.T) {
	for wait, wantAcks := range map[time.Duration]int{59 * time.Second: 1, time.Minute: 2, 4 * time.Minute: 2} {
		withFixture(t, func(f *fixture) {
			f.queueBehindSlowCommand(wait, nil)
			f.Wait()
			f.wantRuns("first", "second")
			if f.ackCount("cmd_1") != 1 || f.ackCount("cmd_2") != wantAcks {
				t.Errorf("after %v: acks = %v, want 1 for cmd_1 and %d for cmd_2", wait, f.acks, wantAcks)
			}
		})
	}
}

func TestAckIsRenewedAfterRestart(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.queueBehindSlowCommand(time.Second, nil)
		f.restart() // before the ack expires
		f.Wait()
		f.wantRuns("first", "first", "second")
		if f.ackCount("cmd_1") != 2 || f.ackCount("cmd_2") != 2 {
			t.Errorf("acks = %v, want two per command", f.acks)
		}
	})
}

func TestRefusedAckRenewalPreventsRun(t *testing.T) {
	for _, code := range []api.Code{api.AckedElsewhere, api.CommandLost, api.CommandFinished, api.NotFound} {
		t.Run(string(code), func(t *testing.T) {
			withFixture(t, func(f *fixture) {
				f.queueBehindSlowCommand(2*time.Minute, nil)
				f.setAckFunc(func(string) error { return api.Errorf(code, "refused") })
				f.Wait()
				f.restart()
				f.receive()
				f.Wait()
				f.wantRuns("first")
				f.wantStep("cmd_2", journal.Refused)
				if e := f.entry("cmd_2"); e.Reason != string(code) || e.Result != nil {
					t.Errorf("entry = %+v, want the refusal code and no result", e)
				}
			})
		})
	}
}

func TestRefusedRenewalOfStartedCommandRecordsEvent(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.handle = f.slowHandler
		f.receive(f.stopItem("cmd_1", "a", "web"))
		synctest.Wait()
		f.setAckFunc(func(string) error { return api.Errorf(api.CommandLost, "marked lost") })
		f.restart()
		f.Wait()
		f.wantRuns("web")
		f.wantStep("cmd_1", journal.Refused)
		f.wantEvent("command_interrupted", "cmd_1")
	})
}

func TestAckRenewalRetriesUntilServerResponds(t *testing.T) {
	withFixture(t, func(f *fixture) {
		recoveredAt := time.Now().Add(5 * time.Hour)
		f.queueBehindSlowCommand(2*time.Minute, nil)
		f.setAckFunc(func(string) error {
			if time.Now().Before(recoveredAt) {
				return errNetwork
			}
			return nil
		})
		f.Wait()
		f.wantRuns("first", "second")
		e := f.entry("cmd_2")
		if e.StartedAt.Before(recoveredAt) || e.StartedAt.After(recoveredAt.Add(10*time.Minute)) ||
			!e.AcceptedAt.Equal(e.StartedAt) {
			t.Errorf("want ack and start shortly after the server returned at %v, got %+v", recoveredAt, e)
		}
		f.wantResult("cmd_2", api.OutcomeSucceeded, "")
	})
}

func TestShutdownDuringAckRenewal(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.queueBehindSlowCommand(2*time.Minute, nil)
		f.setAckFunc(func(string) error { return errNetwork })
		time.Sleep(10 * time.Minute)
		f.restart()
		synctest.Wait()
		f.wantRuns("first")
		f.wantStep("cmd_2", journal.Accepted)
		f.setAckFunc(func(string) error { return nil })
		f.Wait()
		f.wantResult("cmd_2", api.OutcomeSucceeded, "")
	})
}

func TestCommandIsRejectedAfterStartByDeadline(t *testing.T) {
	for name, c := range map[string]struct {
		wait, startBy time.Duration
		late          bool
	}{
		"well before deadline": {0, time.Minute, false},
		"at deadline":          {30 * time.Second, 30 * time.Second, false},
		"just after deadline":  {30*time.Second + 1, 30 * time.Second, true},
		"expired on arrival":   {0, -time.Second, true},
		"expires during ack":   {2 * time.Minute, 2*time.Minute + 5*time.Second, true},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, func(f *fixture) {
				deadline := time.Now().Add(c.startBy).UTC()
				f.queueBehindSlowCommand(c.wait, func(cmd *api.Command) { cmd.StartBy = &deadline })
				if name == "expires during ack" {
					recoveredAt := deadline.Add(time.Second)
					f.setAckFunc(func(string) error {
						if time.Now().Before(recoveredAt) {
							return errNetwork
						}
						return nil
					})
				}
				f.Wait()
				if !c.late {
					f.wantResult("cmd_2", api.OutcomeSucceeded, "")
					return
				}
				result := f.wantResult("cmd_2", api.OutcomeRejected, "start_deadline_exceeded")
				if !strings.Contains(result.Error, deadline.Format(time.RFC3339)) || result.StartedAt != nil {
					t.Errorf("result = %+v, want it to name the deadline and have no start time", result)
				}
				f.wantRuns("first")
			})
		})
	}
}

// A command that started before its deadline may resume after it.
func TestStartByAppliesOnlyToFirstAttempt(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.handle = f.slowHandler
		deadline := time.Now().Add(time.Second)
		c := f.command("cmd_1", "stop", appPayload("a", "web"))
		c.StartBy = &deadline
		f.receive(f.item(c))
		time.Sleep(10 * time.Second)
		f.restart()
		f.Wait()
		f.wantResult("cmd_1", api.OutcomeSucceeded, "")
	})
}

// Only the server enforces expiry. The agent runs any command whose ack
// succeeds.
func TestAckedCommandDoesNotExpire(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.setAckFunc(func(string) error { return errNetwork })
		item := f.stopItem("cmd_1", "a", "web")
		if err := f.Receive(f.ctx, []json.RawMessage{item}); err == nil {
			t.Error("Receive succeeded while the server was unreachable")
		}
		time.Sleep(30 * 24 * time.Hour)
		f.setAckFunc(func(string) error { return nil })
		f.receive()
		f.Wait()
		f.wantResult("cmd_1", api.OutcomeSucceeded, "")
		if !slices.Equal(f.acks, []string{"cmd_1", "cmd_1"}) {
			t.Errorf("acks = %v, want cmd_1 twice", f.acks)
		}
	})
}
