package node_test

import (
	"errors"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/wiring"
)

func TestSignedModeRequiresPermission(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web-1")
		b := f.JoinWith(t, api.CreateJoinTokenRequest{Name: "web-2", AllowSigned: true}, api.JoinRequest{})
		check := func(desc string, a *servertest.Agent, want error) {
			t.Helper()
			if _, err := f.Nodes.Authorize(t.Context(), auth.Caller{Node: a.ID, Signed: true}); !errors.Is(err, want) {
				t.Errorf("%s: signed Authorize() = %v, want %v", desc, err, want)
			}
			if err := f.Authorize(t, a.ID); err != nil {
				t.Errorf("%s: Authorize() with a certificate = %v, want nil", desc, err)
			}
			n, err := f.Nodes.Get(t.Context(), api.NodeRequest{Node: a.ID})
			if err != nil || n.AllowSigned != (want == nil) {
				t.Errorf("%s: unexpected Node.AllowSigned = %v, %v", desc, n.AllowSigned, err)
			}
		}
		check("default", a, api.SigningNotAllowed)
		check("allowed by the join token", b, nil)
		for _, allow := range []bool{true, false} {
			n, err := f.Nodes.AllowSigned(t.Context(), api.AllowSignedRequest{Node: "web-1", Allow: allow})
			if err != nil || n.AllowSigned != allow {
				t.Errorf("AllowSigned(%v) = %v, %v", allow, n.AllowSigned, err)
			}
			check("set by an operator", a, map[bool]error{false: api.SigningNotAllowed}[allow])
		}
		f.Reconfigure(func(cfg *wiring.Config) { cfg.AllowSigned = true })
		check("allowed for all nodes", a, nil)
		_, err := f.Nodes.AllowSigned(t.Context(), api.AllowSignedRequest{Node: "web-9"})
		if !errors.Is(err, api.NotFound) {
			t.Errorf("AllowSigned() for an unknown node = %v, want not_found", err)
		}
	})
}

// The proof of revocation is signed by the server and valid for only one node.
func TestRevocationErrorIsSigned(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	a, other := f.Join(t, "web"), f.Join(t, "other")
	if err := seal.VerifyRevoked(f.Authorize(t, a.ID), a.ID, f.SigningKeys()); err == nil {
		t.Error("VerifyRevoked() succeeded for an active node")
	}
	if _, err := f.Enroll.Revoke(t.Context(), api.RevokeNodeRequest{Node: a.ID}); err != nil {
		t.Fatal(err)
	}
	revokedErr := f.Authorize(t, a.ID)
	if err := seal.VerifyRevoked(revokedErr, a.ID, f.SigningKeys()); err != nil {
		t.Errorf("VerifyRevoked(%v) = %v, want nil", revokedErr, err)
	}
	servertest.WantCode(t, "for another node",
		seal.VerifyRevoked(revokedErr, other.ID, f.SigningKeys()), api.SignatureInvalid)
	_, err := other.Enroll.Leave(other.Context(t.Context()), api.LeaveRequest{})
	if err == nil {
		err = seal.VerifyRevoked(f.Authorize(t, other.ID), other.ID, f.SigningKeys())
	}
	if err != nil {
		t.Errorf("VerifyRevoked() after Leave = %v, want nil", err)
	}
}
