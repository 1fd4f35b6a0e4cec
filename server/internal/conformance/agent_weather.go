package conformance

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// forecast is weather that looks like a verdict.
var forecast = []lie{
	page(http.StatusOK, "text/html", "<form>Please sign in</form>"),
	page(http.StatusFound, "text/html", "moved"),
	page(http.StatusForbidden, "application/problem+json", `{"status": 404, "code": "node_revoked", "action": "stop"}`),
}

func (a *subject) livesThroughWeather(ctx context.Context) error {
	if err := a.up(ctx); err != nil {
		return err
	}
	mark := a.now()
	if _, err := a.clears(ctx, forecast...); err != nil {
		return err
	}
	if moved := a.since(mark, func(c call) bool { return c.path == elsewhere }); len(moved) > 0 {
		return expected("no redirect to be followed", len(moved))
	}
	return a.works(ctx)
}

// clears answers heartbeats with weather, until one gets through. It returns them all.
func (a *subject) clears(ctx context.Context, weather ...lie) ([]call, error) {
	a.answers(api.Heartbeat, first(weather...))
	mark := a.now()
	beats := func(c call) bool { return c.about(api.Heartbeat, "") }
	_, err := a.until(ctx, "heartbeats until the weather has cleared", mark, func(c call) bool { return beats(c) && c.kind == "application/json" })
	return a.since(mark, beats), err
}

func (a *subject) rests(ctx context.Context) error {
	if err := a.up(ctx); err != nil {
		return err
	}
	tries, err := a.clears(ctx, forecast[0], forecast[0])
	if err != nil {
		return err
	}
	var rest time.Duration // the longest: what works again ends the pauses of all that did not
	for i, c := range tries[1:] {
		if tries[i].kind == "text/html" {
			rest = max(rest, c.at.Sub(tries[i].done))
		}
	}
	if rest < 900*time.Millisecond {
		return expected("a second between two tries", rest.Round(time.Millisecond))
	}
	return nil
}

// outlivesUnknownCodes says a code that only a newer server could have.
func (a *subject) outlivesUnknownCodes(ctx context.Context) error {
	if err := a.up(ctx); err != nil {
		return err
	}
	mark := a.now()
	a.answers(api.Heartbeat, first(says(http.StatusConflict, "of_a_newer_server", api.ActionStop)))
	_, err := a.until(ctx, "another heartbeat", mark, func(c call) bool { return c.about(api.Heartbeat, "") && c.status == http.StatusOK })
	return err
}

func (a *subject) slowsDownWhenOld(ctx context.Context) error {
	return a.slowsDown(ctx, api.UpgradeRequired)
}

func (a *subject) slowsDownWhenForked(ctx context.Context) error {
	return a.slowsDown(ctx, api.DuplicateIdentity)
}

// slowsDown refuses all with a code after which an agent asks every five minutes, and
// wants it to be the same node when it is started again.
func (a *subject) slowsDown(ctx context.Context, code api.Code) error {
	if err := a.up(ctx); err != nil {
		return err
	}
	mark := a.now()
	for _, e := range api.AgentEndpoints {
		if d := e.Describe(); !d.Public && !d.AnyProtocol {
			a.answers(e, refuses(code))
		}
	}
	refused := func(c call) bool { return c.about(api.Heartbeat, "") && c.status == code.Status() }
	if _, err := a.until(ctx, "a heartbeat", mark, refused); err != nil {
		return err
	}
	if err := pause(ctx, quiet); err != nil {
		return err
	}
	if n := len(a.since(mark, refused)); n > 1 {
		return expected(fmt.Sprintf("one heartbeat in 5 minutes after %s", code), fmt.Sprintf("%d in %s", n, quiet))
	}
	a.honest()
	return a.again(ctx)
}

func (a *subject) endsWhenRevoked(ctx context.Context) error {
	if err := a.up(ctx); err != nil {
		return err
	}
	a.spent = true
	if _, err := order(ctx, a, api.RevokeNode, api.RevokeNodeRequest{Node: a.token.NodeID}); err != nil {
		return err
	}
	select {
	case <-a.process.ended:
	case <-ctx.Done():
		return expected("the agent of a revoked node to end", "one that runs")
	}
	a.kill()
	mark := a.now()
	if err := a.launch("state", a.token.Token, a.pin); err != nil {
		return err
	}
	if err := pause(ctx, quiet); err != nil {
		return err
	}
	if asked := a.since(mark, func(call) bool { return true }); len(asked) > 4 {
		return expected("four requests an hour at most once it is revoked", fmt.Sprintf("%d in %s", len(asked), quiet))
	}
	return nil
}
