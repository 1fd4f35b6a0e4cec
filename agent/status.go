package agent

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/durable"
)

// statusFile is what the running agent says to whoever is on the machine. It is
// no state: it is written without waiting for the disk, and lost with no harm.
const statusFile = "status.json"

// Status is who a node is and how its agent gets on.
type Status struct {
	NodeID               string    `json:"node_id"`
	Name                 string    `json:"name"`
	Server               string    `json:"server"`
	CertificateExpiresAt time.Time `json:"certificate_until,omitzero"` // zero once revoked
	Agent                string    `json:"agent"`                      // running, stopped, revoked
	// ApprovalCode is what an operator has to type in before there is work; ""
	// where that is done.
	ApprovalCode string `json:"approval_code,omitempty"`
	PID          int    `json:"pid,omitempty"`
	// The running agent's own words, absent where none runs.
	LastHeartbeatAt *time.Time `json:"last_answer_at,omitempty"`   // of a heartbeat
	Transport       string     `json:"transport,omitempty"`        // how it is woken
	TransportReason string     `json:"transport_reason,omitempty"` // why on no better one
	TransportSince  *time.Time `json:"transport_since,omitempty"`
	LastFailure     string     `json:"last_failure,omitempty"` // since the last answer
	ClockSkewS      *int64     `json:"clock_skew_s,omitempty"` // seconds that this machine's clock is ahead of the server's; below 0 it is behind
	ProxyRoute      string     `json:"proxy_route,omitempty"`  // by which proxy the server is reached, and who said so; or why by none
	Proxy           *api.Proxy `json:"proxy,omitempty"`        // who opens TLS on the way
	// What can run instances here, and if not, why.
	Runtimes map[string]api.RuntimeHealth `json:"runtimes,omitempty"`
}

// ReadStatus looks into the state folder, of a running agent or not. The error
// is ErrNotJoined where there is no identity.
func ReadStatus(cfg Config) (s Status, err error) {
	if cfg, err = cfg.withDefaults(); err != nil {
		return s, err
	}
	if _, err := os.Stat(cfg.StateDir); errors.Is(err, fs.ErrNotExist) {
		return s, ErrNotJoined
	}
	folder := state.OpenReadOnly(cfg.StateDir, cfg.Clock, cfg.Log)
	id, err := folder.Identity()
	if err != nil {
		return s, err
	}
	revoked, err := folder.Revocation()
	switch {
	case err != nil:
		return s, err
	case revoked.AppliesTo(id) && revoked.Name != "": // its keys are gone
		return Status{NodeID: revoked.NodeID, Name: revoked.Name, Server: revoked.Server, Agent: "revoked"}, nil
	case id == nil:
		return s, ErrNotJoined
	}
	if text, err := os.ReadFile(folder.Path(statusFile)); err == nil {
		if err := json.Unmarshal(text, &s); err != nil {
			cfg.Log.Warn("the running agent's status cannot be read", "err", err)
		}
	}
	switch {
	case revoked.AppliesTo(id):
		s = Status{Agent: "revoked"}
	case !alive(s.PID):
		s = Status{Agent: "stopped", LastHeartbeatAt: s.LastHeartbeatAt, LastFailure: s.LastFailure}
	default:
		s.Agent = "running"
	}
	s.NodeID, s.Name, s.CertificateExpiresAt, s.ApprovalCode = id.NodeID, id.Name, id.ValidUntil(), string(id.ApprovalCode)
	memo, err := folder.LoadCachedState(id.NodeID)
	s.Server = cmp.Or(memo.Server, id.Server)
	return s, err
}

// tellEvery is how old the status file may be while nothing but time goes on.
const tellEvery = time.Minute

// tell writes the status file after a heartbeat was answered, or something
// failed.
func (a *Agent) tell(failure error) {
	next, changed := a.nextStatus(failure)
	if !changed {
		return
	}
	text, err := json.Marshal(next)
	if err == nil {
		err = replace(a.folder.Path(statusFile), text)
	}
	if err != nil {
		a.cfg.Log.Debug("status not written", "err", err)
	}
}

// nextStatus says whether there is something to tell, and takes it for told.
func (a *Agent) nextStatus(failure error) (next Status, changed bool) {
	now, proxy, way := a.link.Now().UTC(), a.link.InterceptingProxy(), a.cfg.detour.Describe(a.link.Server())
	a.mu.Lock()
	defer a.mu.Unlock()
	wake := a.noticed.wake
	next = Status{PID: os.Getpid(), Transport: wake.Transport, TransportReason: wake.Reason, TransportSince: wake.Since, LastHeartbeatAt: &now, ClockSkewS: a.link.Skew(), ProxyRoute: way, Proxy: proxy}
	if a.noticed.health != nil {
		next.Runtimes = a.noticed.health.Runtimes
	}
	if failure != nil {
		next.LastHeartbeatAt, next.LastFailure = a.status.LastHeartbeatAt, inWords(failure)
	}
	old := a.status
	same := old.Transport == next.Transport && old.TransportReason == next.TransportReason && old.ProxyRoute == next.ProxyRoute && old.LastFailure == next.LastFailure && (old.Proxy == nil) == (proxy == nil) && maps.Equal(old.Runtimes, next.Runtimes)
	if same && (next.LastHeartbeatAt == old.LastHeartbeatAt || old.LastHeartbeatAt != nil && now.Sub(*old.LastHeartbeatAt).Abs() < tellEvery) {
		return next, false
	}
	a.status = next
	return next, true
}

func inWords(err error) string {
	if problem, ok := errors.AsType[*api.Error](err); ok {
		return fmt.Sprintf("%s (%s)", problem.Detail, problem.Code)
	}
	return err.Error()
}

func replace(path string, text []byte) error {
	temp, err := os.CreateTemp(filepath.Dir(path), ".tmp-status-") // several loops may tell at once
	if err != nil {
		return err
	}
	_, err = temp.Write(text)
	err = errors.Join(err, temp.Close())
	if err == nil {
		err = durable.Rename(temp.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(temp.Name()))
	}
	return nil
}
