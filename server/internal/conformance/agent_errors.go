package conformance

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// intermediaryResponses are responses from a proxy that an agent could mistake
// for the server's.
var intermediaryResponses = []stub{
	fixedResponse(http.StatusOK, "text/html", "<form>Please sign in</form>"),
	fixedResponse(http.StatusFound, "text/html", "moved"),
	fixedResponse(http.StatusForbidden,
		"application/problem+json", `{"status": 404, "code": "node_revoked", "action": "stop"}`),
}

func (a *agentFixture) checkIntermediaryErrors(ctx context.Context) error {
	if err := a.ensureRunning(ctx); err != nil {
		return err
	}
	mark := a.mark()
	if _, err := a.failHeartbeats(ctx, intermediaryResponses...); err != nil {
		return err
	}
	redirected := a.requestsSince(mark, func(x exchange) bool { return x.path == redirectPath })
	if len(redirected) > 0 {
		return expected("no redirect to be followed", len(redirected))
	}
	return a.expectCommandSucceeds(ctx)
}

// failHeartbeats applies each stub to one heartbeat and waits until a heartbeat
// succeeds. It returns all the attempts.
func (a *agentFixture) failHeartbeats(ctx context.Context, stubs ...stub) ([]exchange, error) {
	a.setStub(api.Heartbeat, sequence(stubs...))
	mark := a.mark()
	isHeartbeat := func(x exchange) bool { return x.is(api.Heartbeat, "") }
	_, err := a.waitFor(ctx, "heartbeats to be retried until one succeeds", mark, func(x exchange) bool {
		return isHeartbeat(x) && x.contentType == "application/json"
	})
	return a.requestsSince(mark, isHeartbeat), err
}

func (a *agentFixture) checkRetryDelay(ctx context.Context) error {
	if err := a.ensureRunning(ctx); err != nil {
		return err
	}
	attempts, err := a.failHeartbeats(ctx, intermediaryResponses[0], intermediaryResponses[0])
	if err != nil {
		return err
	}
	// Use the longest delay, because success of another request may cut a
	// backoff short.
	var delay time.Duration
	for i, retry := range attempts[1:] {
		if attempts[i].contentType == "text/html" {
			delay = max(delay, retry.receivedAt.Sub(attempts[i].respondedAt))
		}
	}
	if delay < 900*time.Millisecond {
		return expected("a delay of one second between retries", delay.Round(time.Millisecond))
	}
	return nil
}

func (a *agentFixture) checkUnknownErrorCode(ctx context.Context) error {
	if err := a.ensureRunning(ctx); err != nil {
		return err
	}
	mark := a.mark()
	a.setStub(api.Heartbeat, sequence(problemResponse(http.StatusConflict, "future_error_code", api.ActionStop)))
	_, err := a.waitFor(ctx, "another heartbeat", mark, func(x exchange) bool {
		return x.is(api.Heartbeat, "") && x.status == http.StatusOK
	})
	return err
}

func (a *agentFixture) checkUnsupportedProtocol(ctx context.Context) error {
	return a.expectSlowRetry(ctx, api.UpgradeRequired)
}

func (a *agentFixture) checkDuplicateIdentity(ctx context.Context) error {
	return a.expectSlowRetry(ctx, api.DuplicateIdentity)
}

// expectSlowRetry fails requests with a code that tells the agent to retry
// every five minutes. It checks that the agent backs off and keeps its identity
// across a restart.
func (a *agentFixture) expectSlowRetry(ctx context.Context, code api.Code) error {
	if err := a.ensureRunning(ctx); err != nil {
		return err
	}
	mark := a.mark()
	for _, e := range api.AgentEndpoints {
		if d := e.Describe(); !d.Public && !d.AnyProtocol {
			a.setStub(e, errorResponse(code))
		}
	}
	isRejected := func(x exchange) bool { return x.is(api.Heartbeat, "") && x.status == code.Status() }
	if _, err := a.waitFor(ctx, "a heartbeat", mark, isRejected); err != nil {
		return err
	}
	if err := sleep(ctx, quietPeriod); err != nil {
		return err
	}
	if n := len(a.requestsSince(mark, isRejected)); n > 1 {
		return expected(fmt.Sprintf("one heartbeat in 5 minutes after %s", code),
			fmt.Sprintf("%d in %s", n, quietPeriod))
	}
	a.clearStubs()
	return a.restart(ctx)
}

func (a *agentFixture) checkRevocation(ctx context.Context) error {
	if err := a.ensureRunning(ctx); err != nil {
		return err
	}
	a.dirty = true
	if _, err := asOperator(ctx, a, api.RevokeNode, api.RevokeNodeRequest{Node: a.token.NodeID}); err != nil {
		return err
	}
	select {
	case <-a.process.exited:
	case <-ctx.Done():
		return expected("the agent to exit after revocation", "a running process")
	}
	a.kill()
	mark := a.mark()
	if err := a.launch("state", a.token.Token, a.pin); err != nil {
		return err
	}
	if err := sleep(ctx, quietPeriod); err != nil {
		return err
	}
	if requests := a.requestsSince(mark, func(exchange) bool { return true }); len(requests) > 4 {
		return expected("at most four requests per hour after revocation",
			fmt.Sprintf("%d in %s", len(requests), quietPeriod))
	}
	return nil
}
