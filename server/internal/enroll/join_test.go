package enroll_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/rsa"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

func join(t *testing.T, f *servertest.Fleet, token string, key ed25519.PrivateKey) (api.JoinResponse, error) {
	t.Helper()
	return f.Enroll.Join(t.Context(), api.JoinRequest{Token: token, CSR: servertest.CSR(t, key), Hostname: "host"})
}

// runConcurrently makes n concurrent calls and counts the results by error
// code. Successes are counted under "".
func runConcurrently(n int, fn func(i int) error) map[api.Code]int {
	counts := map[api.Code]int{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	start := make(chan struct{})
	for i := range n {
		wg.Go(func() {
			<-start
			err := fn(i)
			var code api.Code
			if err != nil {
				code = api.AsError(err).Code
			}
			mu.Lock()
			defer mu.Unlock()
			counts[code]++
		})
	}
	close(start)
	wg.Wait()
	return counts
}

func TestConcurrentJoinsUseTokenOnce(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		token := f.Token(t, api.CreateJoinTokenRequest{}).Token
		requests := make([]api.JoinRequest, 50)
		for i := range requests {
			requests[i] = api.JoinRequest{Token: token, CSR: servertest.CSR(t, servertest.Key(t))}
		}
		counts := runConcurrently(len(requests), func(i int) error {
			_, err := f.Enroll.Join(t.Context(), requests[i])
			return err
		})
		if want := (map[api.Code]int{"": 1, api.TokenUsed: 49}); !maps.Equal(counts, want) {
			t.Errorf("error counts = %v, want %v", counts, want)
		}
		if n := f.Count(t, `FROM nodes WHERE status = 'active'`); n != 1 {
			t.Errorf("got %d active nodes, want 1", n)
		}
	})
}

func TestConcurrentJoinsEnrollMachineOnce(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		requests := make([]api.JoinRequest, 50)
		for i := range requests {
			requests[i] = api.JoinRequest{
				Token: f.Token(t, api.CreateJoinTokenRequest{}).Token, CSR: servertest.CSR(t, servertest.Key(t)),
				MachineID: strings.Repeat("a", 64), Hostname: "clone",
			}
		}
		counts := runConcurrently(len(requests), func(i int) error {
			_, err := f.Enroll.Join(t.Context(), requests[i])
			if err != nil && !strings.Contains(err.Error(), "clone") {
				t.Errorf("Join() = %v, want the conflicting node's name", err)
			}
			return err
		})
		if want := (map[api.Code]int{"": 1, api.MachineEnrolled: 49}); !maps.Equal(counts, want) {
			t.Errorf("error counts = %v, want %v", counts, want)
		}
		if unused := f.Count(t, `FROM join_tokens WHERE used_at = 0`); unused != 49 {
			t.Errorf("got %d unused tokens, want 49", unused)
		}
	})
}

// Machines created from one image share a hostname, and must all be able to
// join.
func TestSameHostnameGetsUniqueNames(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		requests := make([]api.JoinRequest, 30)
		for i := range requests {
			requests[i] = api.JoinRequest{
				Token: f.Token(t, api.CreateJoinTokenRequest{}).Token, CSR: servertest.CSR(t, servertest.Key(t)),
				MachineID: fmt.Sprintf("%064d", i), Hostname: "localhost.localdomain",
			}
		}
		var mu sync.Mutex
		names := map[string]bool{}
		counts := runConcurrently(len(requests), func(i int) error {
			res, err := f.Enroll.Join(t.Context(), requests[i])
			mu.Lock()
			defer mu.Unlock()
			names[res.Name] = true
			return err
		})
		if counts[""] != len(requests) || len(names) != len(requests) || !names["localhost"] {
			t.Errorf("error counts = %v, names = %v; want no errors and unique names",
				counts, slices.Collect(maps.Keys(names)))
		}
	})
}

func TestJoinRetry(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		token, key := f.Token(t, api.CreateJoinTokenRequest{}).Token, servertest.Key(t)
		first, err := join(t, f, token, key)
		if err != nil {
			t.Fatal(err)
		}
		f.Clock.Advance(api.JoinRetryWindow)
		retried, err := join(t, f, token, key)
		if err != nil || retried.NodeID != first.NodeID || retried.Name != first.Name {
			t.Fatalf("retried Join() = %+v, %v; want the same node", retried, err)
		}
		c, err := seal.ParseCertificate(retried.Certificate)
		if err != nil || !key.Public().(ed25519.PublicKey).Equal(c.PublicKey) || c.Subject.CommonName != first.NodeID {
			t.Errorf("certificate subject = %v, %v; want the node's ID and key", c.Subject, err)
		}
		if _, _, err := seal.VerifyTrustDocument(retried.Trust, first.NodeID, f.Authority.Pin()); err != nil {
			t.Errorf("VerifyTrustDocument() = %v, want nil", err)
		}
		_, err = join(t, f, token, servertest.Key(t))
		servertest.WantCode(t, "another key", err, api.TokenUsed)
		f.Clock.Advance(time.Millisecond)
		_, err = join(t, f, token, key)
		servertest.WantCode(t, "same key after the retry window", err, api.TokenUsed)
		if got := f.EventKinds(t, first.NodeID); !slices.Equal(got, []string{"node_joined", "node_join_retried"}) {
			t.Errorf("events = %v, want node_joined and node_join_retried", got)
		}
	})
}

func TestJoinRetryFailsAfterRevocation(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		token, key := f.Token(t, api.CreateJoinTokenRequest{Name: "web"}).Token, servertest.Key(t)
		if _, err := join(t, f, token, key); err != nil {
			t.Fatal(err)
		}
		if _, err := f.Enroll.Revoke(t.Context(), api.RevokeNodeRequest{Node: "web"}); err != nil {
			t.Fatal(err)
		}
		_, err := join(t, f, token, key)
		servertest.WantCode(t, "retry after revocation", err, api.NodeRevoked)
	})
}

func TestRejectedJoinDoesNotConsumeToken(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		rsaKey, err := rsa.GenerateKey(rand.Reader, 2048)
		if err != nil {
			t.Fatal(err)
		}
		machine := strings.Repeat("b", 64)
		f.JoinWith(t, api.CreateJoinTokenRequest{Name: "first"}, api.JoinRequest{MachineID: machine})
		token := f.Token(t, api.CreateJoinTokenRequest{Name: "second"})
		valid := servertest.CSR(t, servertest.Key(t))
		truncated := valid[:len(valid)/2]
		for name, c := range map[string]struct {
			req  api.JoinRequest
			want api.Code
		}{
			"not PEM":           {api.JoinRequest{CSR: "x"}, api.CSRInvalid},
			"truncated PEM":     {api.JoinRequest{CSR: truncated}, api.CSRInvalid},
			"two CSRs":          {api.JoinRequest{CSR: valid + valid}, api.CSRInvalid},
			"RSA":               {api.JoinRequest{CSR: servertest.CSR(t, rsaKey)}, api.CSRInvalid},
			"duplicate machine": {api.JoinRequest{CSR: valid, MachineID: machine}, api.MachineEnrolled},
		} {
			c.req.Token = token.Token
			_, err := f.Enroll.Join(t.Context(), c.req)
			servertest.WantCode(t, name, err, c.want)
		}
		res, err := f.Enroll.Join(t.Context(), api.JoinRequest{
			Token: token.Token, CSR: valid, MachineID: strings.Repeat("c", 64),
		})
		if err != nil || res.NodeID != token.NodeID || res.Name != "second" || res.Status != api.StatusActive {
			t.Errorf("valid Join() after rejections = %+v, %v; want the token's node active", res, err)
		}
	})
}

func TestDuplicateMachineErrorNamesNode(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		machine := strings.Repeat("d", 64)
		f.JoinWith(t, api.CreateJoinTokenRequest{Name: "original"}, api.JoinRequest{MachineID: machine})
		token := f.Token(t, api.CreateJoinTokenRequest{Name: "clone"})
		req := api.JoinRequest{Token: token.Token, CSR: servertest.CSR(t, servertest.Key(t)), MachineID: machine}
		_, err := f.Enroll.Join(t.Context(), req)
		servertest.WantCode(t, "cloned machine", err, api.MachineEnrolled)
		if err == nil || !strings.Contains(err.Error(), "original") ||
			!strings.Contains(err.Error(), "beckon token create --replaces original") {
			t.Errorf("Join() = %v, want a suggestion to replace the original", err)
		}
		page, err := f.Events.List(t.Context(), api.ListEventsRequest{Node: token.NodeID})
		if err != nil || len(page.Items) != 2 || page.Items[1].Kind != "machine_already_enrolled" ||
			!strings.Contains(page.Items[1].Message, "original") {
			t.Errorf("events = %+v, %v; want machine_already_enrolled naming the original", page.Items, err)
		}
		if _, err := f.Enroll.Revoke(t.Context(), api.RevokeNodeRequest{Node: "original"}); err != nil {
			t.Fatal(err)
		}
		if _, err := f.Enroll.Join(t.Context(), req); err != nil {
			t.Errorf("Join() after revoking the original = %v, want nil", err)
		}
	})
}

func TestMachineReuse(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		machine := strings.Repeat("e", 64)
		f.JoinWith(t, api.CreateJoinTokenRequest{Name: "one"}, api.JoinRequest{MachineID: machine})
		for _, name := range []string{"two", "three"} {
			f.JoinWith(t, api.CreateJoinTokenRequest{Name: name, AllowMachineReuse: true},
				api.JoinRequest{MachineID: machine})
		}
		_, err := f.Enroll.Join(t.Context(), api.JoinRequest{
			Token:     f.Token(t, api.CreateJoinTokenRequest{}).Token,
			CSR:       servertest.CSR(t, servertest.Key(t)),
			MachineID: machine,
		})
		servertest.WantCode(t, "token without AllowMachineReuse", err, api.MachineEnrolled)
	})
}

func TestJoinReplacesNode(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		machine := strings.Repeat("f", 64)
		old := f.JoinWith(t, api.CreateJoinTokenRequest{Name: "web-1"}, api.JoinRequest{MachineID: machine})
		unacked, acked := old.SendStop(t), old.SendStop(t)
		old.Fetch(t)
		if err := old.Ack(t, acked.ID); err != nil {
			t.Fatal(err)
		}
		token := f.Token(t, api.CreateJoinTokenRequest{Replaces: "web-1"})
		if got := old.Heartbeat(t, api.HeartbeatRequest{}); got.NextHeartbeatS == 0 {
			t.Errorf("old node's Heartbeat() = %+v, want it unaffected by an unused token", got)
		}
		res, err := f.Enroll.Join(t.Context(), api.JoinRequest{
			Token: token.Token, CSR: servertest.CSR(t, servertest.Key(t)), MachineID: machine, Hostname: "reimaged",
		})
		if err != nil || res.Name != "web-1" || res.NodeID == old.ID {
			t.Fatalf("Join() = %+v, %v; want a new node named web-1", res, err)
		}
		servertest.WantCode(t, "replaced node", f.Authorize(t, old.ID), api.NodeRevoked)
		a, b := f.CommandStatus(t, unacked.ID), f.CommandStatus(t, acked.ID)
		if a.State != api.Canceled || !a.NeverRan || b.State != api.Lost || b.NeverRan {
			t.Errorf("replaced node's commands = %s, %s; want canceled, lost", a.State, b.State)
		}
		if n, err := f.Nodes.Get(t.Context(), api.NodeRequest{Node: "web-1"}); err != nil || n.ID != res.NodeID {
			t.Errorf("Get(web-1) = %s, %v; want the new node", n.ID, err)
		}
		pending := f.Token(t, api.CreateJoinTokenRequest{})
		_, err = f.Enroll.CreateToken(t.Context(), api.CreateJoinTokenRequest{Replaces: pending.NodeID})
		servertest.WantCode(t, "replacing a pending node", err, api.NodeInactive)
		_, err = f.Enroll.CreateToken(t.Context(), api.CreateJoinTokenRequest{Replaces: "unknown"})
		servertest.WantCode(t, "replacing an unknown node", err, api.NotFound)
	})
}

// A rejected join must not revoke the node that it would have replaced.
func TestRejectedJoinDoesNotReplaceNode(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		old := f.Join(t, "web-1")
		machine := strings.Repeat("9", 64)
		f.JoinWith(t, api.CreateJoinTokenRequest{Name: "other"}, api.JoinRequest{MachineID: machine})
		_, err := f.Enroll.Join(t.Context(), api.JoinRequest{
			Token:     f.Token(t, api.CreateJoinTokenRequest{Replaces: "web-1"}).Token,
			CSR:       servertest.CSR(t, servertest.Key(t)),
			MachineID: machine,
		})
		servertest.WantCode(t, "machine already enrolled", err, api.MachineEnrolled)
		if err := f.Authorize(t, old.ID); err != nil {
			t.Errorf("Authorize(web-1) = %v, want nil", err)
		}
	})
}

// If a join request has no machine ID, the server uses PriorNodeID (the node that last
// used the agent's state directory) to detect a machine that is already enrolled.
func TestPriorNodeIdentifiesMachineWithoutID(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		live := f.Join(t, "live")
		req := api.JoinRequest{CSR: servertest.CSR(t, servertest.Key(t)), PriorNodeID: live.ID}
		req.Token = f.Token(t, api.CreateJoinTokenRequest{}).Token
		_, err := f.Enroll.Join(t.Context(), req)
		servertest.WantCode(t, "no machine ID and an active prior node", err, api.MachineEnrolled)
		req.MachineID = strings.Repeat("8", 64)
		if _, err := f.Enroll.Join(t.Context(), req); err != nil {
			t.Errorf("Join() with a machine ID = %v, want nil", err)
		}
		if _, err := f.Enroll.Revoke(t.Context(), api.RevokeNodeRequest{Node: live.ID}); err != nil {
			t.Fatal(err)
		}
		f.JoinWith(t, api.CreateJoinTokenRequest{}, api.JoinRequest{PriorNodeID: live.ID})
		f.JoinWith(t, api.CreateJoinTokenRequest{}, api.JoinRequest{PriorNodeID: "node_of_another_fleet"})
		f.JoinWith(t, api.CreateJoinTokenRequest{}, api.JoinRequest{})
	})
}
