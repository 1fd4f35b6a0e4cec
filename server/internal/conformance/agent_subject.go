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
	"github.com/beckon-fleet/beckon/server/internal/pki"
)

// Command starts the agent that is tried.
type Command struct {
	Line   string    // of a shell. It finds what it needs in the variables that PROTOCOL.md section 17 lists
	Output io.Writer // gets what it writes

	giveUp context.CancelCauseFunc
}

// pace is between the heartbeats that an agent is told to send here. A quiet time is
// several of them: who should say nothing then, and speaks, is heard.
const (
	pace  = 2 * time.Second
	quiet = 3 * pace
)

// silence is how long a stream may say nothing before an agent takes it for dead.
const silence = 2*api.Keepalive + api.Keepalive/2

// Agent tries the rules on an agent. It plays the server, which is ours, with a way in
// between that writes down, changes and forges. The error is ctx's, or says what kept
// the server from running.
func Agent(ctx context.Context, c Command, o Options) error {
	var a *subject
	defer func() { a.close() }()
	var unable error
	down := 0 // how often in a row it did not come up with nothing behind it
	ctx, c.giveUp = context.WithCancelCause(ctx)
	defer c.giveUp(nil)
	err := check(ctx, o, agentRules, func(ctx context.Context, r rule[*subject]) (err error) {
		if down == 2 {
			return skip("the agent does not come up")
		}
		if a == nil && unable == nil {
			a, unable = newSubject(ctx, c)
		}
		if unable != nil {
			return skip("there is no server for it to call")
		}
		ctx, cancel := context.WithTimeout(ctx, o.Timeout+silence)
		defer cancel()
		err = r.holds(a, ctx)
		a.honest()
		if a.joined {
			down = 0
		} else if errors.Is(err, errDown) {
			down++
		}
		if _, skipped := errors.AsType[skip](err); err != nil && !skipped || a.spent {
			a.close() // the next rule begins anew
			a = nil
		}
		return err
	})
	if err == nil && unable != nil {
		err = fmt.Errorf("start the server that the agent is to call: %w", unable)
	}
	return cmp.Or(context.Cause(ctx), err)
}

// subject is the agent that is tried, and the server that it calls.
type subject struct {
	*way
	command  Command
	dir      string
	pin      string
	operator *client.Client
	signer   seal.Signer
	ahead    atomic.Int64 // of our clock to the machine's
	stop     func()
	token    api.CreatedJoinToken
	front    *door // by which the agent comes in; there is another one at the back
	back     *door
	process  *process
	joined   bool // it was up once
	spent    bool // no other rule can go on from here
}

func newSubject(ctx context.Context, c Command) (*subject, error) {
	a := &subject{command: c}
	a.way = newWay(func() time.Time { return time.Now().Add(time.Duration(a.ahead.Load())) })
	if err := a.serve(ctx); err != nil {
		a.close()
		return nil, err
	}
	return a, nil
}

// serve runs our server, and makes a token for the agent.
func (a *subject) serve(ctx context.Context) (err error) {
	if a.dir, err = os.MkdirTemp("", "beckon-conformance-"); err != nil {
		return err
	}
	if err := os.Chmod(a.dir, 0o711); err != nil { // an agent may run programs as another user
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
	if a.front, err = openDoor(agents.Addr().String()); err == nil {
		a.back, err = openDoor(agents.Addr().String())
	}
	a.there = func(address string) bool { return a.front.has(address) || a.back.has(address) }
	if err != nil {
		return errors.Join(err, agents.Close(), operators.Close())
	}
	data := filepath.Join(a.dir, "server")
	s, err := server.New(ctx, server.Config{
		DataDir: data, AgentURL: a.front.url, Clock: a.clock, AgentMiddleware: a.before, Log: slog.New(slog.DiscardHandler), Intervals: server.Intervals{Heartbeat: pace},
	})
	if err != nil {
		return errors.Join(err, agents.Close(), operators.Close())
	}
	running, cancel := context.WithCancel(context.WithoutCancel(ctx))
	ended := make(chan error, 1)
	go func() { ended <- s.Run(running, server.Listeners{Agents: agents, Operators: operators}) }()
	a.stop = func() {
		cancel()
		<-ended
	}
	token, err := s.FirstToken(ctx)
	if err != nil {
		return err
	}
	keys, err := pki.Load(data, a.clock)
	if err != nil {
		return err
	}
	a.pin, a.signer = string(s.Pin()), keys.Signer()
	a.operator = client.New("http://"+operators.Addr().String(), new(http.Transport), http.Header{"Authorization": {"Bearer " + token}})
	a.token, err = client.Call(ctx, a.operator, api.CreateJoinToken, api.CreateJoinTokenRequest{Name: "conformance", AutoApprove: true})
	return err
}

// close ends the agent and the server, and removes what they had.
func (a *subject) close() {
	if a == nil {
		return
	}
	a.kill()
	a.front.close()
	a.back.close()
	if a.stop != nil {
		a.stop()
	}
	if a.operator != nil {
		a.operator.HTTP.CloseIdleConnections()
	}
	os.RemoveAll(a.dir) // what stays there is temporary
}

// process is a shell with the agent, and all that it has started.
type process struct {
	*exec.Cmd
	ended chan struct{}
}

// launch starts the command line, for a state folder of that name.
func (a *subject) launch(state, token, pin string) error {
	p := &process{exec.Command("sh", "-c", a.command.Line), make(chan struct{})}
	p.Env = append(os.Environ(), "BECKON_AGENT_URL="+a.front.url, "BECKON_JOIN_TOKEN="+token, "BECKON_CA_SHA256="+pin,
		"BECKON_AGENT_STATE="+filepath.Join(a.dir, state))
	p.Stdout, p.Stderr = a.command.Output, a.command.Output
	p.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	p.WaitDelay = time.Second // what it has left running may hold its output
	if err := p.Start(); err != nil {
		return fmt.Errorf("start the agent: %w", err)
	}
	go func() {
		defer close(p.ended)
		p.Wait()                                                           // how it ended is in its state
		syscall.Kill(-p.Process.Pid, syscall.SIGKILL)                      // nothing of it goes on without it
		if code := p.ProcessState.ExitCode(); code == 126 || code == 127 { // so says a shell; who is not there breaks no rule
			a.command.giveUp(api.Errorf(api.Invalid, "--agent: the shell cannot start %q, and ended with %d", a.command.Line, code))
		}
	}()
	a.process = p
	return nil
}

// kill ends the agent as a machine that loses its power does.
func (a *subject) kill() {
	if a.process == nil {
		return
	}
	select {
	case <-a.process.ended: // and its number may be another's by now
	default:
		syscall.Kill(-a.process.Process.Pid, syscall.SIGKILL)
		<-a.process.ended
	}
	a.process = nil
	a.front.leave()
	a.back.leave()
}

// errDown says that an agent does not do what all else needs.
var errDown = errors.New("expected a heartbeat of the node that joined")

// up has the agent run, and waits for a heartbeat.
func (a *subject) up(ctx context.Context) error {
	if a.process != nil {
		select {
		case <-a.process.ended:
			a.kill()
		default:
			return nil
		}
	}
	mark := a.now()
	if err := a.launch("state", a.token.Token, a.pin); err != nil {
		return err
	}
	beats := make(chan error, 1)
	waiting, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		_, err := a.until(waiting, "", mark, func(c call) bool { return c.about(api.Heartbeat, "") && c.status == http.StatusOK })
		beats <- err
	}()
	select {
	case err := <-beats:
		if err != nil {
			return fmt.Errorf("%w, got nothing in time", errDown)
		}
		a.joined = true
		return nil
	case <-a.process.ended:
		return fmt.Errorf("%w, got its end: %s", errDown, a.process.ProcessState)
	}
}

// again kills the agent and starts it anew.
func (a *subject) again(ctx context.Context) error {
	a.kill()
	return a.up(ctx)
}

// order makes one call of an operator.
func order[Req, Res any](ctx context.Context, a *subject, e api.Endpoint[Req, Res], req Req) (Res, error) {
	res, err := client.Call(ctx, a.operator, e, req)
	if err != nil {
		err = fmt.Errorf("%s %s: %w", e.Method, e.Path, err)
	}
	return res, err
}

// send queues a command that changes nothing.
func (a *subject) send(ctx context.Context) (api.CommandStatus, error) {
	res, err := order(ctx, a, api.SendCommand, harmless(a.token.NodeID))
	return res.CommandStatus, err
}

// resulted waits for the result of a command to be taken.
func (a *subject) resulted(ctx context.Context, id string) (r api.Result, err error) {
	c, err := a.until(ctx, "the result of a command", 0, func(c call) bool { return c.about(api.PostResult, id) && c.status == http.StatusOK })
	if err == nil {
		err = json.Unmarshal(c.body, &r)
	}
	return r, err
}

// works wants the next command to be done: what came before has done no harm.
func (a *subject) works(ctx context.Context) error {
	c, err := a.send(ctx)
	if err != nil {
		return err
	}
	r, err := a.resulted(ctx, c.ID)
	if err == nil && r.Status != api.OutcomeSucceeded {
		err = expected("a stop of what is not there to succeed", strings.TrimSpace(fmt.Sprintf("%s %s %s", r.Status, r.Reason, r.Error)))
	}
	return err
}
