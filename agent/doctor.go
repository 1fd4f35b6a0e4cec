package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/docker"
	"github.com/beckon-fleet/beckon/agent/internal/link"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

// DoctorOptions say what to look at. All of them may be left out on a machine that has joined.
type DoctorOptions struct {
	URL            string        // of the server; "" is the node's own
	Pin            string        // of the cluster's CA; likewise
	StreamDuration time.Duration // for how long streams are watched; 0 is 20 s
}

// usualHold is that: longer than many an impatient proxy, and a person may wait for it.
const usualHold = 20 * time.Second

// doctor looks at one way after the other, as a call would take them.
type doctor struct {
	cfg    Config
	id     *state.Identity // nil before a join
	server string
	pins   []seal.Pin
	hold   time.Duration
	link   *link.Link

	mu    sync.Mutex
	found []api.Finding
}

// Diagnose looks at this machine and at its way to the server, and leaves word
// there of what it found. It changes nothing, and may run beside the agent.
func Diagnose(ctx context.Context, cfg Config, o DoctorOptions) (found api.Diagnosis, err error) {
	if cfg, err = cfg.withDefaults(); err != nil {
		return found, err
	}
	d := &doctor{cfg: cfg, server: strings.TrimSuffix(o.URL, "/"), hold: o.StreamDuration}
	if o.Pin != "" {
		pin, err := seal.ParsePin(o.Pin)
		if err != nil {
			return found, err
		}
		d.pins = []seal.Pin{pin}
	}
	joined := d.lookAtFolder()
	if d.server == "" {
		return found, api.Errorf(api.Invalid, "this machine has not joined; say with --url which server to look for")
	}
	if at, err := url.Parse(d.server); err != nil || at.Scheme != "https" || at.Hostname() == "" {
		return found, api.Errorf(api.Invalid, "the URL must begin with https://, not %q", d.server)
	}
	var here state.NetworkSettings
	if d.cfg, here, err = cfg.reach(joined, os.Getenv); err != nil {
		d.judge("proxy", err, "", "")
		return d.diagnosis(), nil
	}
	d.lookAtService(ctx, joined, here)
	defer d.close()
	if d.examine(ctx) {
		_, err := link.Call(ctx, d.link, api.PostDiagnosis, api.DiagnosisRequest{Diagnosis: d.diagnosis()}, 0)
		d.judge("report", err, "the server has kept this", "")
	}
	return d.diagnosis(), nil
}

// diagnose is Diagnose for the server, by the agent that runs.
func (a *Agent) diagnose(ctx context.Context, p api.DiagnosticsPayload) (api.Diagnosis, error) {
	id := a.current()
	trusted, err := id.Trusted()
	if err != nil {
		return api.Diagnosis{}, err
	}
	d := &doctor{cfg: a.cfg, id: id, server: a.link.Server(), pins: trusted.Pins(), hold: time.Duration(p.StreamDurationS) * time.Second}
	defer d.close()
	d.examine(ctx)
	return d.diagnosis(), nil
}

func (d *doctor) close() {
	if d.link != nil {
		d.link.Close()
	}
}

// diagnosis is what was found so far.
func (d *doctor) diagnosis() api.Diagnosis {
	d.mu.Lock()
	defer d.mu.Unlock()
	return api.Diagnosis{TakenAt: d.cfg.Clock().UTC(), Server: d.server, Findings: slices.Clone(d.found)}
}

// say notes a finding.
func (d *doctor) say(check string, status api.FindingStatus, message, advice string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	clean := func(text string) string { return api.Truncate(api.Printable(text), api.MaxMessage) }
	d.found = append(d.found, api.Finding{Check: check, Status: status, Message: clean(message), Advice: clean(advice)})
}

// judge notes what an error means, or what there is without one.
func (d *doctor) judge(check string, err error, well, advice string) bool {
	if err != nil {
		d.say(check, api.FindingFailure, inWords(err), advice)
		return false
	}
	d.say(check, api.FindingOK, well, "")
	return true
}

// lookAtFolder learns who the node is, and by which way it joined.
func (d *doctor) lookAtFolder() state.NetworkSettings {
	const check = "state folder"
	_, err := os.Stat(d.cfg.StateDir)
	if errors.Is(err, fs.ErrNotExist) {
		d.say(check, api.FindingWarning, "there is no "+d.cfg.StateDir, "join, or name the folder with --state")
		return state.NetworkSettings{}
	}
	folder := state.OpenReadOnly(d.cfg.StateDir, d.cfg.Clock, d.cfg.Log)
	if err == nil {
		d.id, err = folder.Identity()
	}
	if err != nil {
		d.say(check, api.FindingFailure, err.Error(), "run this as the agent's user")
		return state.NetworkSettings{}
	}
	if d.id == nil {
		d.say(check, api.FindingWarning, d.cfg.StateDir+" holds no node", "join")
		return state.NetworkSettings{}
	}
	if trusted, err := d.id.Trusted(); err == nil && len(d.pins) == 0 {
		d.pins = trusted.Pins()
	}
	memo, err := folder.LoadCachedState(d.id.NodeID)
	if err == nil {
		err = replace(folder.Path("doctor"), nil)
	}
	if err == nil {
		err = os.Remove(folder.Path("doctor"))
	}
	d.server = cmp.Or(d.server, memo.Server, d.id.Server)
	d.judge(check, err, "node "+d.id.Name+" ("+d.id.NodeID+")", "free some space on the disk, or run this as the agent's user")
	return d.id.Network
}

// examine goes the way to the server, as far as it leads, and reports whether that is
// to the end.
func (d *doctor) examine(ctx context.Context) bool {
	d.hold = cmp.Or(d.hold, usualHold)
	d.lookAtDocker(ctx)
	d.say("proxy", api.FindingOK, d.cfg.detour.Describe(d.server), "")
	if d.cfg.Dial == nil && !d.lookAtNetwork(ctx, d.cfg.detour.FirstHop(d.server)) {
		return false
	}
	to := d.cfg.link(d.server)
	to.Session = aside().String()
	if d.id == nil {
		if len(d.pins) == 0 {
			to.ProxyCAs = nil // nothing could be sealed to a server that nobody knows
		}
		d.link = link.New(to, nil, d.pins...)
	} else {
		trusted, err := d.id.Trusted()
		if err != nil {
			return d.judge("identity", err, "", "")
		}
		certificate := d.id.TLS()
		to.Keys = func() seal.Keys { return trusted.Keys }
		d.link = link.New(to, &certificate, d.pins...)
	}
	return d.lookAtServer(ctx) && d.lookAtLadder(ctx)
}

func (d *doctor) lookAtDocker(ctx context.Context) {
	engine, err := docker.New(d.cfg.Docker, d.cfg.Dial)
	version := ""
	if err == nil {
		version, err = engine.Version(ctx)
		err = errors.Join(err, engine.Close())
	}
	if err != nil {
		d.say("docker", api.FindingWarning, "apps can run as processes only: "+err.Error(), "")
		return
	}
	d.say("docker", api.FindingOK, "version "+version, "")
}

// lookAtNetwork finds the first machine on the way, and knocks.
func (d *doctor) lookAtNetwork(ctx context.Context, first string) bool {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	host, _, err := net.SplitHostPort(first)
	if !d.judge("address", err, first, "") {
		return false
	}
	unknown, closed := "look at /etc/resolv.conf; where only a proxy knows the name, name the proxy with --proxy",
		"see that the server runs, that the port is right, and that firewalls let this machine connect there; or name a proxy with --proxy"
	if d.cfg.detour.Proxied(d.server) {
		unknown, closed = "this is the proxy's name: see that it is right, and look at /etc/resolv.conf",
			"this is the proxy: see that it runs, that the port is right, and that firewalls let this machine connect there"
	}
	if net.ParseIP(host) == nil {
		addresses, err := net.DefaultResolver.LookupHost(ctx, host)
		if !d.judge("dns", err, host+" is "+strings.Join(addresses, ", "), unknown) {
			return false
		}
	}
	began := time.Now()
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", first)
	if err == nil {
		err = conn.Close()
	}
	return d.judge("tcp", err, fmt.Sprintf("%s answers after %v", first, since(began)), closed)
}
