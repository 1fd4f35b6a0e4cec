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

// rewriteHeartbeat returns a stub that modifies heartbeat responses.
func (a *agentFixture) rewriteHeartbeat(modify func(*api.HeartbeatResponse)) stub {
	return rewriteBody(func(body []byte) []byte {
		var res api.HeartbeatResponse
		if json.Unmarshal(body, &res) != nil {
			return body
		}
		modify(&res)
		data, _ := json.Marshal(res) // cannot fail
		return data
	})
}

// heartbeatAfter modifies the response to one heartbeat that does not include
// the agent's self-description ([api.Hello]). It returns that heartbeat's
// session header and the heartbeat that follows it.
func (a *agentFixture) heartbeatAfter(
	ctx context.Context, modify func(*api.HeartbeatResponse),
) (session string, next exchange, err error) {
	var mark int
	var once sync.Once
	modified := make(chan struct{})
	a.setStub(api.Heartbeat, func(w http.ResponseWriter, r *http.Request, server http.Handler) {
		body, _ := io.ReadAll(r.Body) // in memory, so it cannot fail
		r.Body = io.NopCloser(bytes.NewReader(body))
		handle := stub(passThrough)
		if helloOf(exchange{body: body}) == nil {
			once.Do(func() {
				session = r.Header.Get(api.HeaderAgentSession)
				mark = a.mark()
				handle = a.rewriteHeartbeat(modify)
				close(modified)
			})
		}
		handle(w, r, server)
	})
	select {
	case <-modified:
	case <-ctx.Done():
		return "", next, expected("a heartbeat without a hello", "a timeout")
	}
	next, err = a.waitFor(ctx, "another heartbeat", mark, func(x exchange) bool { return x.is(api.Heartbeat, "") })
	return session, next, err
}

func (a *agentFixture) checkHelloOnRequest(ctx context.Context) error {
	if err := a.ensureRunning(ctx); err != nil {
		return err
	}
	_, heartbeat, err := a.heartbeatAfter(ctx, func(res *api.HeartbeatResponse) { res.HelloRequested = true })
	if err == nil && helloOf(heartbeat) == nil {
		err = expected("a hello", string(heartbeat.body))
	}
	return err
}

// helloOf returns the [api.Hello] (the agent's description of itself and its
// machine) in a heartbeat request, or nil.
func helloOf(x exchange) *api.Hello {
	var req api.HeartbeatRequest
	if json.Unmarshal(x.body, &req) != nil {
		return nil
	}
	return req.Hello
}

func (a *agentFixture) checkResultOnRequest(ctx context.Context) error {
	if err := a.ensureRunning(ctx); err != nil {
		return err
	}
	c, err := a.enqueue(ctx)
	if err != nil {
		return err
	}
	if _, err := a.waitForResult(ctx, c.ID); err != nil {
		return err
	}
	a.setStub(api.Heartbeat,
		a.rewriteHeartbeat(func(res *api.HeartbeatResponse) { res.ResultsRequested = []string{c.ID} }))
	mark := a.mark()
	if _, err := a.enqueue(ctx); err != nil { // wakes an agent that is long polling
		return err
	}
	isResult := func(x exchange) bool { return x.is(api.PostResult, c.ID) }
	if _, err := a.waitFor(ctx, "the result listed in results_requested", mark, isResult); err != nil {
		return err
	}
	return a.expectIdenticalResults(c.ID)
}

// applySettings changes the node's settings and waits until the agent reports
// that it has applied them.
func (a *agentFixture) applySettings(ctx context.Context, s api.Settings) error {
	n, err := asOperator(ctx, a, api.PutNodeSettings, api.PutNodeSettingsRequest{Node: a.token.NodeID, Settings: s})
	if err != nil {
		return err
	}
	_, err = a.waitFor(ctx, "a heartbeat with the new config digest", 0, func(x exchange) bool {
		var req api.HeartbeatRequest
		return x.is(api.Heartbeat, "") && json.Unmarshal(x.body, &req) == nil && req.ConfigDigest == n.Config.Digest
	})
	return err
}

func (a *agentFixture) checkConfigDocument(ctx context.Context) error {
	if err := a.ensureRunning(ctx); err != nil {
		return err
	}
	interval := 100
	if err := a.applySettings(ctx, api.Settings{MetricsIntervalS: interval}); err != nil {
		return err
	}
	return a.expectBadDocumentsIgnored(ctx, api.GetConfig, seal.TagConfig, func() error {
		interval++
		_, err := asOperator(ctx, a, api.PutNodeSettings, api.PutNodeSettingsRequest{
			Node: a.token.NodeID, Settings: api.Settings{MetricsIntervalS: interval},
		})
		return err
	})
}

func (a *agentFixture) checkSecretsDocument(ctx context.Context) error {
	if err := a.ensureRunning(ctx); err != nil {
		return err
	}
	n := 0
	return a.expectBadDocumentsIgnored(ctx, api.GetSecrets, seal.TagSecrets, func() error {
		n++
		_, err := asOperator(ctx, a, api.SetSecret, api.SetSecretRequest{
			Secret:       "conformance",
			Values:       map[string]string{"ANSWER": strconv.Itoa(n)},
			NodeSelector: &api.NodeSelector{Nodes: []string{a.token.NodeID}},
		})
		return err
	})
}

func (a *agentFixture) checkAccessDocument(ctx context.Context) error {
	if err := a.ensureRunning(ctx); err != nil {
		return err
	}
	return a.expectBadDocumentsIgnored(ctx, api.GetAccess, seal.TagAccess, func() error {
		key, _, err := newKey()
		if err != nil {
			return err
		}
		_, err = asOperator(ctx, a, api.CreateGrant, grantRequest(key, a.token.NodeID))
		return err
	})
}

// expectBadDocumentsIgnored checks that the agent ignores forged and replayed
// versions of the signed document that e serves, such as the node's configuration.
// It serves two valid versions, a forged one, and then a replay of the first. The
// "after" parameter of the next request shows which version the agent accepted last.
// Each call to update must change the document, so that the agent fetches it.
func (a *agentFixture) expectBadDocumentsIgnored(
	ctx context.Context, e api.Endpoint[api.DocumentRequest, api.Envelope], tag seal.Tag, update func() error,
) error {
	forger, err := newSigner()
	if err != nil {
		return err
	}
	var oldest, newest api.Envelope // valid documents served so far
	valid := func(e api.Envelope) api.Envelope {
		if oldest.Seq == 0 {
			oldest = e
		}
		newest = e
		return e
	}
	forged := func(e api.Envelope) api.Envelope {
		return forger.Sign(tag, a.token.NodeID, e.Seq+time.Hour.Milliseconds(), []byte(e.Data))
	}
	stale := func(api.Envelope) api.Envelope { return oldest }
	unchanged := func(e api.Envelope) api.Envelope { return e }
	after := ""
	for _, transform := range []func(api.Envelope) api.Envelope{valid, valid, forged, stale, unchanged} {
		a.setStub(e, rewriteBody(func(body []byte) []byte {
			var e api.Envelope
			if json.Unmarshal(body, &e) != nil {
				return body
			}
			a.mu.Lock()
			defer a.mu.Unlock()
			data, _ := json.Marshal(transform(e)) // cannot fail
			return data
		}))
		mark := a.mark()
		if err := update(); err != nil {
			return err
		}
		x, err := a.waitFor(ctx, routeOf(e)+" after its cursor changed", mark, func(x exchange) bool {
			return x.is(e, "") && x.status == http.StatusOK
		})
		if err != nil {
			return err
		}
		query, err := url.ParseQuery(x.query)
		if err != nil {
			return err
		}
		after = query.Get("after")
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if want := strconv.FormatInt(newest.Seq, 10); after != want {
		return expected("after="+want+", the newest valid document", "after="+after)
	}
	return nil
}

func (a *agentFixture) checkNewSessionOnRequest(ctx context.Context) error {
	if err := a.ensureRunning(ctx); err != nil {
		return err
	}
	before, heartbeat, err := a.heartbeatAfter(ctx, func(res *api.HeartbeatResponse) { res.NewSessionRequested = true })
	if err != nil {
		return err
	}
	old, err := api.ParseAgentSession(before)
	if err != nil {
		return err
	}
	current, err := heartbeat.session()
	if err == nil && (current.Random == old.Random || current.Epoch != old.Epoch || current.Starts != old.Starts) {
		err = expected("session "+before+" with only the random suffix changed", current)
	}
	return err
}

func (a *agentFixture) checkMissingDeployment(ctx context.Context) error {
	if err := a.ensureRunning(ctx); err != nil {
		return err
	}
	n, err := asOperator(ctx, a, api.GetNode, api.NodeRequest{Node: a.token.NodeID})
	if err != nil {
		return err
	}
	if n.Health == nil {
		return skip("the agent does not report runtime health")
	}
	for name, r := range n.Health.Runtimes {
		if !r.Available {
			return skip(fmt.Sprintf("runtime %s is unavailable, so the agent cannot list its instances", name))
		}
	}
	a.setStub(api.Heartbeat,
		a.rewriteHeartbeat(func(res *api.HeartbeatResponse) { res.ActiveDeployments = []string{"dep_conformance"} }))
	a.setStub(api.PostReport, fixedResponse(http.StatusOK, "application/json", "{}"))
	a.kill() // first, so that the old process's requests are not counted
	mark := a.mark()
	if err := a.ensureRunning(ctx); err != nil { // the agent sends a hello at startup
		return err
	}
	_, err = a.waitFor(ctx, "a report that dep_conformance is removed", mark, func(x exchange) bool {
		var r api.Report
		return x.is(api.PostReport, "") && json.Unmarshal(x.body, &r) == nil && len(r.Deployments) == 1 &&
			r.Deployments[0].DeploymentID == "dep_conformance" && r.Deployments[0].State == api.DeploymentRemoved
	})
	return err
}

// checkLogLease gives the agent a log lease (a time-limited request to send
// logs) for a nonexistent app, and expects an empty final batch of lines.
func (a *agentFixture) checkLogLease(ctx context.Context) error {
	if err := a.ensureRunning(ctx); err != nil {
		return err
	}
	lease := api.LogLeasesResponse{
		Cursor: 7,
		Leases: []api.LogLease{
			{
				ID: "log_conformance", AppID: "app_conformance", App: "conformance",
				Seq: 4, ExpiresAt: a.clock().Add(time.Hour),
			},
		},
	}
	data, err := json.Marshal(lease)
	if err != nil {
		return err
	}
	a.setStub(api.ListLogLeases, fixedResponse(http.StatusOK, "application/json", string(data)))
	a.setStub(api.PostLog, fixedResponse(http.StatusOK, "application/json", "{}"))
	a.setStub(api.Heartbeat, a.rewriteHeartbeat(func(res *api.HeartbeatResponse) { res.Cursors.Logs = &lease.Cursor }))
	upload, err := a.waitFor(ctx, "a log upload for the lease", a.mark(), func(x exchange) bool {
		return x.is(api.PostLog, "")
	})
	if err != nil {
		return err
	}
	var post api.PostLogRequest
	if json.Unmarshal(upload.body, &post) != nil || post.Seq != 5 || !post.End || len(post.Lines) > 0 {
		return expected("seq: 5, end: true and no lines for a nonexistent app", string(upload.body))
	}
	return nil
}

func (a *agentFixture) checkCARotation(ctx context.Context) error {
	if err := a.ensureRunning(ctx); err != nil {
		return err
	}
	a.dirty = true // rotation replaces the server's keys
	ca, err := asOperator(ctx, a, api.StageCA, api.StageCARequest{})
	if err != nil {
		return err
	}
	mark := a.mark()
	_, err = a.waitFor(ctx, "a renewal under the new CA", mark, func(x exchange) bool {
		var req api.RenewRequest
		return x.is(api.Renew, "") && x.status == http.StatusOK &&
			json.Unmarshal(x.body, &req) == nil && req.CASHA256 == ca.SHA256
	})
	if err != nil {
		return err
	}
	if _, err := asOperator(ctx, a, api.FinishCA, api.FinishCARequest{Force: true}); err != nil {
		return err
	}
	if err := a.expectCommandSucceeds(ctx); err != nil {
		return fmt.Errorf("after the old CA was retired: %w", err)
	}
	return nil
}
