package conformance

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

// beats has heartbeats answered with more than our server says.
func (a *subject) beats(more func(*api.HeartbeatResponse)) lie {
	return changed(func(body []byte) []byte {
		var res api.HeartbeatResponse
		if json.Unmarshal(body, &res) != nil {
			return body
		}
		more(&res)
		text, _ := json.Marshal(res) // it was JSON before
		return text
	})
}

// next answers one heartbeat that has no hello with more than our server says, and returns
// the one after it, and which process sent the first.
func (a *subject) next(ctx context.Context, more func(*api.HeartbeatResponse)) (by string, next call, err error) {
	mark, told, once := 0, make(chan struct{}), new(sync.Once)
	a.answers(api.Heartbeat, func(w http.ResponseWriter, r *http.Request, server http.Handler) {
		body, _ := io.ReadAll(r.Body) // which is in memory
		r.Body = io.NopCloser(bytes.NewReader(body))
		answer := lie(truth)
		if hello(call{body: body}) == nil {
			once.Do(func() {
				by, mark, answer = r.Header.Get(api.HeaderAgentSession), a.now(), a.beats(more)
				close(told)
			})
		}
		answer(w, r, server)
	})
	select {
	case <-told:
	case <-ctx.Done():
		return "", next, expected("a heartbeat without a hello", "none in time")
	}
	next, err = a.until(ctx, "another heartbeat", mark, func(c call) bool { return c.about(api.Heartbeat, "") })
	return by, next, err
}

func (a *subject) saysHello(ctx context.Context) error {
	if err := a.up(ctx); err != nil {
		return err
	}
	_, c, err := a.next(ctx, func(res *api.HeartbeatResponse) { res.HelloRequested = true })
	if err == nil && hello(c) == nil {
		err = expected("a hello", string(c.body))
	}
	return err
}

// hello is that of a heartbeat, nil where it has none.
func hello(c call) *api.Hello {
	var req api.HeartbeatRequest
	if json.Unmarshal(c.body, &req) != nil {
		return nil
	}
	return req.Hello
}

func (a *subject) repeatsResults(ctx context.Context) error {
	if err := a.up(ctx); err != nil {
		return err
	}
	c, err := a.send(ctx)
	if err != nil {
		return err
	}
	if _, err := a.resulted(ctx, c.ID); err != nil {
		return err
	}
	a.answers(api.Heartbeat, a.beats(func(res *api.HeartbeatResponse) { res.ResultsRequested = []string{c.ID} }))
	mark := a.now()
	if _, err := a.send(ctx); err != nil { // so that whoever polls looks
		return err
	}
	if _, err := a.until(ctx, "the result that results_requested names", mark, func(k call) bool { return k.about(api.PostResult, c.ID) }); err != nil {
		return err
	}
	return a.oneResult(c.ID)
}

// configures has an operator change how the agent is to work, and waits until it says that this
// is in force.
func (a *subject) configures(ctx context.Context, s api.Settings) error {
	n, err := order(ctx, a, api.PutNodeSettings, api.PutNodeSettingsRequest{Node: a.token.NodeID, Settings: s})
	if err != nil {
		return err
	}
	_, err = a.until(ctx, "a heartbeat that echoes the config", 0, func(c call) bool {
		var req api.HeartbeatRequest
		return c.about(api.Heartbeat, "") && json.Unmarshal(c.body, &req) == nil && req.ConfigDigest == n.Config.Digest
	})
	return err
}

func (a *subject) obeysItsConfig(ctx context.Context) error {
	if err := a.up(ctx); err != nil {
		return err
	}
	pace := 100
	if err := a.configures(ctx, api.Settings{MetricsIntervalS: pace}); err != nil {
		return err
	}
	return a.refusesDocuments(ctx, api.GetConfig, seal.TagConfig, func() error {
		pace++
		_, err := order(ctx, a, api.PutNodeSettings, api.PutNodeSettingsRequest{Node: a.token.NodeID, Settings: api.Settings{MetricsIntervalS: pace}})
		return err
	})
}

func (a *subject) checksItsSecrets(ctx context.Context) error {
	if err := a.up(ctx); err != nil {
		return err
	}
	n := 0
	return a.refusesDocuments(ctx, api.GetSecrets, seal.TagSecrets, func() error {
		n++
		_, err := order(ctx, a, api.SetSecret, api.SetSecretRequest{
			Secret: "conformance", Values: map[string]string{"ANSWER": strconv.Itoa(n)}, NodeSelector: &api.NodeSelector{Nodes: []string{a.token.NodeID}},
		})
		return err
	})
}

func (a *subject) checksItsAccess(ctx context.Context) error {
	if err := a.up(ctx); err != nil {
		return err
	}
	return a.refusesDocuments(ctx, api.GetAccess, seal.TagAccess, func() error {
		key, _, err := newKey()
		if err != nil {
			return err
		}
		_, err = order(ctx, a, api.CreateGrant, grant(key, a.token.NodeID))
		return err
	})
}

// refusesDocuments gives the agent a document that is good, then one that somebody else
// has signed, then the first once more. Which it has taken, it says in after. change makes a new
// one, of which the cursors tell.
func (a *subject) refusesDocuments(ctx context.Context, e api.Endpoint[api.DocumentRequest, api.Envelope], tag seal.Tag, change func() error) error {
	forger, err := newSigner()
	if err != nil {
		return err
	}
	var oldest, newest api.Envelope // of those that were good and given
	honest := func(e api.Envelope) api.Envelope {
		if oldest.Seq == 0 {
			oldest = e
		}
		newest = e
		return e
	}
	forged := func(e api.Envelope) api.Envelope {
		return forger.Sign(tag, a.token.NodeID, e.Seq+time.Hour.Milliseconds(), []byte(e.Data))
	}
	older := func(api.Envelope) api.Envelope { return oldest }
	last := func(e api.Envelope) api.Envelope { return e }
	after := ""
	for _, give := range []func(api.Envelope) api.Envelope{honest, honest, forged, older, last} {
		a.answers(e, changed(func(body []byte) []byte {
			var e api.Envelope
			if json.Unmarshal(body, &e) != nil {
				return body
			}
			a.mu.Lock()
			defer a.mu.Unlock()
			text, _ := json.Marshal(give(e)) // it was JSON before
			return text
		}))
		mark := a.now()
		if err := change(); err != nil {
			return err
		}
		c, err := a.until(ctx, pattern(e)+" when its cursor has moved", mark, func(c call) bool { return c.about(e, "") && c.status == http.StatusOK })
		if err != nil {
			return err
		}
		query, err := url.ParseQuery(c.query)
		if err != nil {
			return err
		}
		after = query.Get("after")
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if want := strconv.FormatInt(newest.Seq, 10); after != want {
		return expected("after="+want+", the newest document that was good", "after="+after)
	}
	return nil
}

func (a *subject) renamesItself(ctx context.Context) error {
	if err := a.up(ctx); err != nil {
		return err
	}
	before, c, err := a.next(ctx, func(res *api.HeartbeatResponse) { res.NewSessionRequested = true })
	if err != nil {
		return err
	}
	old, err := api.ParseAgentSession(before)
	if err != nil {
		return err
	}
	now, err := c.by()
	if err == nil && (now.Random == old.Random || now.Epoch != old.Epoch || now.Starts != old.Starts) {
		err = expected("another random part than in "+before+", and no more", now)
	}
	return err
}

func (a *subject) reportsWhatIsGone(ctx context.Context) error {
	if err := a.up(ctx); err != nil {
		return err
	}
	n, err := order(ctx, a, api.GetNode, api.NodeRequest{Node: a.token.NodeID})
	if err != nil {
		return err
	}
	if n.Health == nil {
		return skip("the agent says nothing of its runtimes")
	}
	for name, r := range n.Health.Runtimes {
		if !r.Available {
			return skip(fmt.Sprintf("%s does not answer on this machine, so the agent cannot tell what runs", name))
		}
	}
	a.answers(api.Heartbeat, a.beats(func(res *api.HeartbeatResponse) { res.ActiveDeployments = []string{"dep_conformance"} }))
	a.answers(api.PostReport, page(http.StatusOK, "application/json", "{}"))
	mark := a.now()
	if err := a.again(ctx); err != nil { // it says hello at its start
		return err
	}
	_, err = a.until(ctx, "a report that dep_conformance is removed", mark, func(c call) bool {
		var r api.Report
		return c.about(api.PostReport, "") && json.Unmarshal(c.body, &r) == nil && len(r.Deployments) == 1 &&
			r.Deployments[0].DeploymentID == "dep_conformance" && r.Deployments[0].State == api.DeploymentRemoved
	})
	return err
}

func (a *subject) servesLeases(ctx context.Context) error {
	if err := a.up(ctx); err != nil {
		return err
	}
	lease := api.LogLeasesResponse{Cursor: 7, Leases: []api.LogLease{{ID: "log_conformance", AppID: "app_conformance", Seq: 4, ExpiresAt: a.clock().Add(time.Hour)}}}
	text, err := json.Marshal(lease)
	if err != nil {
		return err
	}
	a.answers(api.ListLogLeases, page(http.StatusOK, "application/json", string(text)))
	a.answers(api.PostLog, page(http.StatusOK, "application/json", "{}"))
	a.answers(api.Heartbeat, a.beats(func(res *api.HeartbeatResponse) { res.Cursors.Logs = &lease.Cursor }))
	c, err := a.until(ctx, "a post for the lease", a.now(), func(c call) bool { return c.about(api.PostLog, "") })
	if err != nil {
		return err
	}
	var post api.PostLogRequest
	if json.Unmarshal(c.body, &post) != nil || post.Seq != 5 || !post.End || len(post.Lines) > 0 {
		return expected("n: 5 and end: true, of an app that is not there", string(c.body))
	}
	return nil
}

func (a *subject) followsRotations(ctx context.Context) error {
	if err := a.up(ctx); err != nil {
		return err
	}
	a.spent = true // the server has other keys from now on
	ca, err := order(ctx, a, api.StageCA, api.StageCARequest{})
	if err != nil {
		return err
	}
	mark := a.now()
	if _, err := a.until(ctx, "a renewal under the new CA", mark, func(c call) bool {
		var req api.RenewRequest
		return c.about(api.Renew, "") && c.status == http.StatusOK && json.Unmarshal(c.body, &req) == nil && req.CASHA256 == ca.SHA256
	}); err != nil {
		return err
	}
	if _, err := order(ctx, a, api.FinishCA, api.FinishCARequest{Force: true}); err != nil {
		return err
	}
	if err := a.works(ctx); err != nil {
		return fmt.Errorf("once the old CA was gone: %w", err)
	}
	return nil
}
