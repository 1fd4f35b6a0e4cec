package enroll_test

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

// contextWithCA returns the context of a request whose client certificate was
// issued by the given CA.
func contextWithCA(t *testing.T, a *servertest.Agent, pin seal.Pin) context.Context {
	return auth.WithCaller(t.Context(), auth.Caller{Node: a.ID, Protocol: api.Protocol, Session: a.Session, CA: pin})
}

func heartbeatWithCA(t *testing.T, a *servertest.Agent, pin seal.Pin) {
	t.Helper()
	_, err := a.Heartbeats.Heartbeat(contextWithCA(t, a, pin),
		api.HeartbeatRequest{CPUCores: 1, MemBytes: 1, DiskBytes: 1})
	if err != nil {
		t.Fatal(err)
	}
	if err := a.Presence.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// A node is pending until it presents a certificate from the new CA. Issuing
// one is not enough, because the response may be lost. Nodes that can no longer
// reconnect do not block the rotation.
func TestCARotationTracksPendingNodes(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		old := f.Authority.Pin()
		renewing, revoked := f.Join(t, "renewing"), f.Join(t, "revoked")
		f.Join(t, "offline")
		wantPending := func(want ...string) {
			t.Helper()
			ca, err := f.Enroll.CA(t.Context(), api.CARequest{})
			var names []string
			for _, n := range ca.PendingNodes {
				names = append(names, n.Node)
			}
			if err != nil || !slices.Equal(names, want) || ca.PendingCount != len(want) {
				t.Errorf("pending nodes = %v (count %d), want %v; error: %v", names, ca.PendingCount, want, err)
			}
		}
		wantPending()
		ca, err := f.Enroll.StageCA(t.Context(), api.StageCARequest{})
		if err != nil || ca.OldSHA256 != string(old) || ca.Generation != 2 {
			t.Fatalf("StageCA() = %+v, %v; want generation 2 and the old pin", ca, err)
		}
		if again, err := f.Enroll.StageCA(t.Context(), api.StageCARequest{}); err != nil || again.SHA256 != ca.SHA256 {
			t.Errorf("second StageCA() = %+v, %v; want the same CA", again, err)
		}
		heartbeatWithCA(t, renewing, old)
		wantPending("offline", "renewing", "revoked")
		res, err := f.Enroll.Renew(contextWithCA(t, renewing, old), api.RenewRequest{
			CSR: servertest.CSR(t, servertest.Key(t)), CASHA256: ca.SHA256,
		})
		c, parseErr := seal.ParseCertificate(res.Certificate)
		if err != nil || parseErr != nil || c.CheckSignatureFrom(f.Authority.CAs()[0]) != nil {
			t.Errorf("Renew() = %v, %v; want a certificate from the new CA", res, err)
		}
		wantPending("offline", "renewing", "revoked")
		heartbeatWithCA(t, renewing, f.Authority.Pin())
		wantPending("offline", "revoked")
		if _, err := f.Enroll.Revoke(t.Context(), api.RevokeNodeRequest{Node: revoked.ID}); err != nil {
			t.Fatal(err)
		}
		wantPending("offline")
		f.Join(t, "new")
		wantPending("offline")

		_, err = f.Enroll.FinishCA(t.Context(), api.FinishCARequest{})
		servertest.WantCode(t, "FinishCA with a pending node", err, api.CARotationIncomplete)
		f.Clock.Advance(api.CertificateTTL + api.RenewGrace - time.Second)
		wantPending("offline")
		f.Clock.Advance(time.Second)
		wantPending()
		done, err := f.Enroll.FinishCA(t.Context(), api.FinishCARequest{})
		if err != nil || done.SHA256 != ca.SHA256 || done.OldSHA256 != "" || done.Generation != 3 {
			t.Errorf("FinishCA() = %+v, %v; want generation 3 with only the new CA", done, err)
		}
		if again, err := f.Enroll.FinishCA(t.Context(), api.FinishCARequest{}); err != nil || again.Generation != 3 {
			t.Errorf("second FinishCA() = %+v, %v; want generation 3", again, err)
		}
		if got := strings.Join(f.EventKinds(t, ca.SHA256), " "); got != "ca_staged ca_finished" {
			t.Errorf("events = %s, want ca_staged ca_finished", got)
		}
	})
}

func TestTrustDocumentIsSignedForTheCallingNode(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	a := f.Join(t, "web")
	for _, c := range []struct{ node string }{{""}, {a.ID}} {
		ctx := t.Context()
		if c.node != "" {
			ctx = a.Context(ctx)
		}
		e, err := f.Enroll.Trust(ctx, api.TrustRequest{Nonce: "n1"})
		if err != nil {
			t.Fatal(err)
		}
		_, doc, err := seal.VerifyTrustDocument(e, c.node, f.Authority.Pin())
		if err != nil || doc.Nonce != "n1" || !doc.ServerTime.Equal(f.Clock.Now()) {
			t.Errorf("VerifyTrustDocument() for node %q = %+v, %v; want the nonce and current time", c.node, doc, err)
		}
	}
}
