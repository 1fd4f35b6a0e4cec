package conformance

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server"
)

// Command describes how to start the agent under test.
type Command struct {
	// Line is a shell command. Its environment contains BECKON_AGENT_URL,
	// BECKON_JOIN_TOKEN, BECKON_CA_SHA256 and BECKON_AGENT_STATE. See
	// PROTOCOL.md, "Conformance".
	Line   string
	Output io.Writer // receives the agent's stdout and stderr
}

const (
	// heartbeatInterval is the interval that the test server gives the agent.
	heartbeatInterval = 2 * time.Second
	// quietPeriod is how long a rule watches for requests that must not be
	// sent.
	quietPeriod = 3 * heartbeatInterval
)

// streamIdleTimeout is how long an agent waits before it abandons a silent
// stream.
const streamIdleTimeout = 2*api.Keepalive + api.Keepalive/2

// Agent checks an agent. It runs a real server behind an interceptor that
// records requests and can modify or forge responses.
//
// Failed rules are passed to o.Report. Agent returns an error only if ctx is
// done, the server fails to start, or the shell cannot execute the command.
func Agent(ctx context.Context, c Command, o Options) error {
	var a *agentFixture
	defer func() { a.close() }()
	var setupErr error
	startFailures := 0 // consecutive failures to start from an empty state directory
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	err := runRules(ctx, o, agentRules, func(ctx context.Context, r rule[*agentFixture]) (err error) {
		if startFailures == 2 {
			return skip("the agent failed to start")
		}
		if a == nil && setupErr == nil {
			a, setupErr = newAgentFixture(ctx, c, abort)
		}
		if setupErr != nil {
			return skip("the test server failed to start")
		}
		ctx, cancel := context.WithTimeout(ctx, o.Timeout+streamIdleTimeout)
		defer cancel()
		err = r.check(a, ctx)
		a.clearStubs()
		if a.joined {
			startFailures = 0
		} else if errors.Is(err, errNoHeartbeat) {
			startFailures++
		}
		if _, skipped := errors.AsType[skip](err); err != nil && !skipped || a.dirty {
			a.close() // the next rule gets a new fixture
			a = nil
		}
		return err
	})
	if err == nil && setupErr != nil {
		err = fmt.Errorf("start test server: %w", setupErr)
	}
	return cmp.Or(context.Cause(ctx), err)
}

// agentFixture is the agent under test and the server that it connects to.
type agentFixture struct {
	*interceptor
	command     Command
	abort       context.CancelCauseFunc // stops the whole run
	dir         string
	pin         string // SHA-256 fingerprint of the server's CA
	operator    *client.Client
	signer      seal.Signer
	clockOffset atomic.Int64 // nanoseconds that the server's clock is ahead
	stop        func()
	token       api.CreatedJoinToken
	primary     *relay // the server address given to the agent
	fallback    *relay // a second address, for failover
	process     *process
	joined      bool // the agent has sent a heartbeat at least once
	dirty       bool // the fixture cannot be reused by another rule
}

func newAgentFixture(ctx context.Context, c Command, abort context.CancelCauseFunc) (*agentFixture, error) {
	a := &agentFixture{command: c, abort: abort}
	clock := func() time.Time { return time.Now().Add(time.Duration(a.clockOffset.Load())) }
	a.interceptor = newInterceptor(clock, func(address string) bool {
		return a.primary.isLive(address) || a.fallback.isLive(address)
	})
	if err := a.serve(ctx); err != nil {
		a.close()
		return nil, err
	}
	return a, nil
}

// serve starts the server and creates a join token for the agent.
func (a *agentFixture) serve(ctx context.Context) (err error) {
	if a.dir, err = os.MkdirTemp("", "beckon-conformance-"); err != nil {
		return err
	}
	if err := os.Chmod(a.dir, 0o711); err != nil { // the agent may run apps as another user
		return err
	}
	agents, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	operators, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return errors.Join(err, agents.Close())
	}
	if a.primary, err = newRelay(agents.Addr().String()); err == nil {
		a.fallback, err = newRelay(agents.Addr().String())
	}
	if err != nil {
		return errors.Join(err, agents.Close(), operators.Close())
	}
	data := filepath.Join(a.dir, "server")
	s, err := server.New(ctx, server.Config{
		NoResolveImages: true,
		DataDir:         data,
		AgentURL:        a.primary.url,
		Clock:           a.clock,
		AgentMiddleware: a.middleware,
		Log:             slog.New(slog.DiscardHandler),
		Intervals:       server.Intervals{Heartbeat: heartbeatInterval},
	})
	if err != nil {
		return errors.Join(err, agents.Close(), operators.Close())
	}
	serverCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	exited := make(chan error, 1)
	go func() { exited <- s.Run(serverCtx, server.Listeners{Agents: agents, Operators: operators}) }()
	a.stop = func() {
		cancel()
		<-exited
	}
	token, err := s.FirstToken(ctx)
	if err != nil {
		return err
	}
	a.pin, a.signer = string(s.Pin()), s.Signer()
	a.operator = client.New("http://"+operators.Addr().String(),
		new(http.Transport), http.Header{"Authorization": {"Bearer " + token}})
	a.token, err = client.Call(ctx, a.operator, api.CreateJoinToken,
		api.CreateJoinTokenRequest{Name: "conformance", AutoApprove: true})
	return err
}

// close stops the agent and the server and deletes their files.
func (a *agentFixture) close() {
	if a == nil {
		return
	}
	a.kill()
	a.primary.close()
	a.fallback.close()
	if a.stop != nil {
		a.stop()
	}
	if a.operator != nil {
		a.operator.HTTP.CloseIdleConnections()
	}
	os.RemoveAll(a.dir) // best effort
}

// process is the shell that runs the agent, in its own process group.
type process struct {
	*exec.Cmd
	exited chan struct{}
}

// launch starts the agent with the named state directory.
func (a *agentFixture) launch(state, token, pin string) error {
	p := &process{exec.Command("sh", "-c", a.command.Line), make(chan struct{})}
	p.Env = append(os.Environ(), "BECKON_AGENT_URL="+a.primary.url, "BECKON_JOIN_TOKEN="+token, "BECKON_CA_SHA256="+pin,
		"BECKON_AGENT_STATE="+filepath.Join(a.dir, state))
	p.Stdout, p.Stderr = a.command.Output, a.command.Output
	p.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	p.WaitDelay = time.Second // leftover children may keep the output pipe open
	if err := p.Start(); err != nil {
		return fmt.Errorf("start the agent: %w", err)
	}
	go func() {
		defer close(p.exited)
		p.Wait()                                      // the exit status is in ProcessState
		syscall.Kill(-p.Process.Pid, syscall.SIGKILL) // kill any remaining children
		// The shell exits with 126 or 127 if it cannot execute the command.
		// That is a usage error, not a failed rule.
		if code := p.ProcessState.ExitCode(); code == 126 || code == 127 {
			a.abort(api.Errorf(api.Invalid,
				"--agent: the shell cannot start %q (exit status %d)", a.command.Line, code))
		}
	}()
	a.process = p
	return nil
}

// kill kills the agent with SIGKILL, which simulates a crash.
func (a *agentFixture) kill() {
	if a.process == nil {
		return
	}
	select {
	case <-a.process.exited: // already exited; its PID may have been reused
	default:
		syscall.Kill(-a.process.Process.Pid, syscall.SIGKILL)
		<-a.process.exited
	}
	a.process = nil
	a.primary.markStale()
	a.fallback.markStale()
}

// errNoHeartbeat means that the agent failed to start, so no rule can be
// checked.
var errNoHeartbeat = errors.New("expected the agent to join and send a heartbeat")

// ensureRunning starts the agent, unless it is running, and waits for its first
// heartbeat.
func (a *agentFixture) ensureRunning(ctx context.Context) error {
	if a.process != nil {
		select {
		case <-a.process.exited:
			a.kill()
		default:
			return nil
		}
	}
	mark := a.mark()
	if err := a.launch("state", a.token.Token, a.pin); err != nil {
		return err
	}
	heartbeatErr := make(chan error, 1)
	waitCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		_, err := a.waitFor(waitCtx, "", mark, func(x exchange) bool {
			return x.is(api.Heartbeat, "") && x.status == http.StatusOK
		})
		heartbeatErr <- err
	}()
	select {
	case err := <-heartbeatErr:
		if err != nil {
			return fmt.Errorf("%w, got a timeout", errNoHeartbeat)
		}
		a.joined = true
		return nil
	case <-a.process.exited:
		return fmt.Errorf("%w, got %s", errNoHeartbeat, a.process.ProcessState)
	}
}

// restart kills the agent and starts it again.
func (a *agentFixture) restart(ctx context.Context) error {
	a.kill()
	return a.ensureRunning(ctx)
}

// asOperator sends an operator request to the test server.
func asOperator[Req, Res any](ctx context.Context, a *agentFixture, e api.Endpoint[Req, Res], req Req) (Res, error) {
	res, err := client.Call(ctx, a.operator, e, req)
	if err != nil {
		err = fmt.Errorf("%s %s: %w", e.Method, e.Path, err)
	}
	return res, err
}

// enqueue queues a no-op command.
func (a *agentFixture) enqueue(ctx context.Context) (api.CommandStatus, error) {
	res, err := asOperator(ctx, a, api.SendCommand, noopCommand(a.token.NodeID))
	return res.CommandStatus, err
}

// waitForResult waits until the server accepts a result for the command.
func (a *agentFixture) waitForResult(ctx context.Context, id string) (r api.Result, err error) {
	x, err := a.waitFor(ctx, "a command result", 0, func(x exchange) bool {
		return x.is(api.PostResult, id) && x.status == http.StatusOK
	})
	if err == nil {
		err = json.Unmarshal(x.body, &r)
	}
	return r, err
}

// expectCommandSucceeds checks that the agent can still run a command successfully.
func (a *agentFixture) expectCommandSucceeds(ctx context.Context) error {
	c, err := a.enqueue(ctx)
	if err != nil {
		return err
	}
	r, err := a.waitForResult(ctx, c.ID)
	if err == nil && r.Status != api.OutcomeSucceeded {
		err = expected("stopping a nonexistent app to succeed",
			strings.TrimSpace(fmt.Sprintf("%s %s %s", r.Status, r.Reason, r.Error)))
	}
	return err
}
