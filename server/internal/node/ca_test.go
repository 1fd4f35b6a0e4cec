package node_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

// showing is the context of a call with a certificate of the CA with that pin.
func showing(t *testing.T, a *servertest.Agent, pin seal.Pin) context.Context {
	return auth.WithCaller(t.Context(), auth.Caller{Node: a.ID, Protocol: api.Protocol, Session: a.Session, CA: pin})
}

func calls(t *testing.T, a *servertest.Agent, pin seal.Pin) {
	t.Helper()
	if _, err := a.Heartbeats.Heartbeat(showing(t, a, pin), api.HeartbeatRequest{CPUCores: 1, MemBytes: 1, DiskBytes: 1}); err != nil {
		t.Fatal(err)
	}
	if err := a.Presence.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// What a node shows counts, not what it was given: the answer may have been lost.
// Who cannot come back holds nobody up.
func TestWhoLacksTheNewCA(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		old := f.Authority.Pin()
		follows, out := f.Join(t, "follows"), f.Join(t, "out")
		f.Join(t, "away")
		lack := func(want ...string) {
			t.Helper()
			ca, err := f.Enroll.CA(t.Context(), api.CARequest{})
			var names []string
			for _, n := range ca.PendingNodes {
				names = append(names, n.Node)
			}
			if err != nil || !slices.Equal(names, want) || ca.PendingCount != len(want) {
				t.Errorf("%v (%d) lack it, want %v; %v", names, ca.PendingCount, want, err)
			}
		}
		lack()
		ca, err := f.Enroll.StageCA(t.Context(), api.StageCARequest{})
		if err != nil || ca.OldSHA256 != string(old) || ca.Generation != 2 {
			t.Fatalf("staged: %+v, %v", ca, err)
		}
		if again, err := f.Enroll.StageCA(t.Context(), api.StageCARequest{}); err != nil || again.SHA256 != ca.SHA256 {
			t.Errorf("staged again: %+v, %v", again, err)
		}
		calls(t, follows, old)
		lack("away", "follows", "out")
		res, err := f.Enroll.Renew(showing(t, follows, old), api.RenewRequest{CSR: servertest.CSR(t, servertest.Key(t)), CASHA256: ca.SHA256})
		if c, parseErr := seal.ParseCertificate(res.Certificate); err != nil || parseErr != nil || c.CheckSignatureFrom(f.Authority.CAs()[0]) != nil {
			t.Errorf("it renewed with %v, %v", res, err)
		}
		lack("away", "follows", "out")
		calls(t, follows, f.Authority.Pin())
		lack("away", "out")
		if _, err := f.Enroll.Revoke(t.Context(), api.RevokeNodeRequest{Node: out.ID}); err != nil {
			t.Fatal(err)
		}
		lack("away")
		f.Join(t, "new")
		lack("away")

		_, err = f.Enroll.FinishCA(t.Context(), api.FinishCARequest{})
		servertest.WantCode(t, "to finish while one lacks it", err, api.CARotationIncomplete)
		f.Clock.Advance(api.CertificateTTL + api.RenewGrace - time.Second)
		lack("away")
		f.Clock.Advance(time.Second)
		lack()
		done, err := f.Enroll.FinishCA(t.Context(), api.FinishCARequest{})
		if err != nil || done.SHA256 != ca.SHA256 || done.OldSHA256 != "" || done.Generation != 3 {
			t.Errorf("finished: %+v, %v", done, err)
		}
		if again, err := f.Enroll.FinishCA(t.Context(), api.FinishCARequest{}); err != nil || again.Generation != 3 {
			t.Errorf("finished again: %+v, %v", again, err)
		}
		if got := strings.Join(f.EventKinds(t, ca.SHA256), " "); got != "ca_staged ca_finished" {
			t.Errorf("events: %s", got)
		}
	})
}
