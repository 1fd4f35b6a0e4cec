package api

import (
	"net/http"
	"slices"
	"time"
)

// Heartbeat says that a node is alive and what it has (PROTOCOL.md section 5).
// Only the capacity can make it a 400: every other member that does not fit is
// dropped and named in the answer's warnings.
var Heartbeat = Endpoint[HeartbeatRequest, HeartbeatResponse]{Method: http.MethodPost, Path: "/agent/v1/heartbeat", AllowUnapproved: true}

// HeartbeatRequest is one heartbeat. An absent member is not known, never zero.
type HeartbeatRequest struct {
	CPUCores  int   `json:"cpu_cores" limit:"1.."`
	MemBytes  int64 `json:"mem_bytes" limit:"1.."`
	DiskBytes int64 `json:"disk_bytes" limit:"1.."`

	Seq            int64         `json:"seq,omitempty"`             // counts up in one instance; a lower one came late
	Hello          *Hello        `json:"hello,omitempty"`           // first, on change, and when wanted
	Process        *ProcessStats `json:"process,omitempty"`         // the agent process
	Wake           *WakeStatus   `json:"wake,omitempty"`            // how the agent learns of work
	Proxy          *Proxy        `json:"proxy,omitempty"`           // who opens TLS on the way, where the request is signed
	Applied        *Applied      `json:"applied,omitempty"`         // how far the agent is
	UnackedResults []string      `json:"unacked_results,omitempty"` // command ids whose result has no answer yet
	Health         *Health       `json:"health,omitempty"`          // how well the node can work now
	Metrics        *Metrics      `json:"metrics,omitempty"`         // once in MetricsPace
	ClockSkewS     *int64        `json:"clock_skew_s,omitempty"`    // seconds that the node's clock is ahead of the server's; below 0 it is behind
	ConfigDigest   string        `json:"config_digest,omitempty"`   // of the config in force

	Dropped []string `json:"-"` // members that did not fit
}

// Hello is what changes rarely.
type Hello struct {
	BootID       string            `json:"boot_id,omitempty"`
	Hostname     string            `json:"hostname,omitempty"`
	OS           string            `json:"os,omitempty"`
	Arch         string            `json:"arch,omitempty"`
	Kernel       string            `json:"kernel,omitempty"`
	Capabilities []string          `json:"capabilities,omitempty"` // at most 32 of at most 40 characters
	Tier         *int              `json:"tier,omitempty"`
	Release      *Release          `json:"release,omitempty"`
	Runtimes     map[string]string `json:"runtimes,omitempty"` // what can run instances, and its version

	dropped []string
}

// CapabilityConfigDigest is that of an agent that obeys a Config, and echoes its
// digest.
const CapabilityConfigDigest = "config-digest"

// Release says how the agent was installed.
type Release struct {
	Kind string `json:"kind"` // systemd, container, manual
}

// Self is the agent process.
type ProcessStats struct {
	RSSBytes   int64 `json:"rss_bytes,omitempty"`
	Goroutines int   `json:"goroutines,omitempty"`
}

// Transports are those of the ladder, the best first (PROTOCOL.md section 4.1).
var Transports = []string{"stream", "long_poll", "interval"}

// WakeStatus is how the agent learns of work: its rung of the ladder, why it is on no
// better one, and since when.
type WakeStatus struct {
	Transport string     `json:"transport"` // stream, long_poll, interval
	Reason    string     `json:"reason,omitempty"`
	Since     *time.Time `json:"since,omitempty"`
}

// Applied is how far the agent is with each cursor.
type Applied struct {
	Commands int64 `json:"commands"` // highest seq ever journalled in this epoch
}

// HeartbeatResponse sets the pace and says what the node should have.
type HeartbeatResponse struct {
	ServerTime          time.Time `json:"server_time"`
	NextHeartbeatS      int       `json:"next_heartbeat_s"` // seconds until the next heartbeat
	HelloRequested      bool      `json:"hello_requested"`  // this server holds none of the sender's instance
	Cursors             Cursors   `json:"cursors"`
	NewSessionRequested bool      `json:"new_session_requested,omitempty"` // two processes say they are this one: make another random part
	ResultsRequested    []string  `json:"results_requested,omitempty"`     // acked commands of which no result is known
	ActiveDeployments   []string  `json:"active_deployments,omitempty"`    // deployments believed active, when a hello came
	Name                string    `json:"name,omitempty"`                  // of the node, when a hello came
	Warnings            []string  `json:"warnings,omitempty"`
}

// Cursors says what the node should have (PROTOCOL.md section 4). They are
// compared for equality only; an absent one is not known.
type Cursors struct {
	Trust    *int64 `json:"trust,omitempty"`
	Config   string `json:"config,omitempty"`   // the digest of what the node is told about itself
	Commands *int64 `json:"commands,omitempty"` // absent while the node awaits approval
	Logs     *int64 `json:"logs,omitempty"`     // 0 while nobody reads any; absent likewise
	Secrets  *int64 `json:"secrets,omitempty"`  // changes with the secret sets that the node may have; absent likewise
	Access   *int64 `json:"access,omitempty"`   // changes with who may log in to the node; absent likewise
}

// GetCursors answers as soon as the cursors differ from what the caller has
// (If-None-Match), or with 304 after wait seconds.
var GetCursors = Endpoint[CursorsRequest, CursorsResponse]{Method: http.MethodGet, Path: "/agent/v1/cursors", AllowUnapproved: true}

// CursorsRequest says how long to wait, in seconds up to MaxWait, and what the
// caller has.
type CursorsRequest struct {
	WaitS       int    `query:"wait" json:"-" limit:"0..60"` // seconds
	IfNoneMatch string `header:"If-None-Match" json:"-"`     // the ETag of what the caller has
}

// Validate bounds the wait.
func (r CursorsRequest) Validate() error {
	if r.WaitS < 0 || r.WaitS > int(MaxWait) {
		return Errorf(Invalid, "wait must be 0 to %d seconds", MaxWait)
	}
	return nil
}

// CursorsResponse is the cursors document. Its ETag is of its content; a
// caller keeps the one that came with the answer, since a newer server may say
// more than the caller knows.
type CursorsResponse struct {
	Cursors
	Tag string `json:"-"`
}

// ETag names the content.
func (r CursorsResponse) ETag() string {
	if r.Tag != "" {
		return r.Tag
	}
	return etag(r)
}

// SetETag takes the ETag of an answer.
func (r *CursorsResponse) SetETag(tag string) { r.Tag = tag }

// Validate refuses a node without capacity.
func (r HeartbeatRequest) Validate() error {
	if r.CPUCores <= 0 || r.MemBytes <= 0 || r.DiskBytes <= 0 {
		return Errorf(Invalid, "cpu_cores, mem_bytes and disk_bytes must be above 0")
	}
	return nil
}

// UnmarshalJSON takes what fits; only the capacity can make it fail.
func (r *HeartbeatRequest) UnmarshalJSON(data []byte) error {
	type plain HeartbeatRequest
	dropped, err := unmarshalLenient(data, (*plain)(r), "cpu_cores", "mem_bytes", "disk_bytes")
	if r.Hello != nil {
		dropped = append(dropped, within("hello", r.Hello.dropped)...)
	}
	if r.Health != nil {
		dropped = append(dropped, within("health", r.Health.dropped)...)
	}
	if r.Metrics != nil {
		r.Metrics.fits(r.MemBytes, r.DiskBytes)
		dropped = append(dropped, within("metrics", r.Metrics.dropped)...)
	}
	r.Dropped = dropped
	return err
}

// UnmarshalJSON takes what fits.
func (h *Hello) UnmarshalJSON(data []byte) error {
	type plain Hello
	dropped, err := unmarshalLenient(data, (*plain)(h))
	if h.dropped = dropped; err != nil {
		return err
	}
	if h.Tier != nil && (*h.Tier < 0 || *h.Tier > int(TierManage)) {
		h.Tier, h.dropped = nil, append(h.dropped, "tier")
	}
	if len(h.Runtimes) > 8 {
		h.Runtimes, h.dropped = nil, append(h.dropped, "runtimes")
	}
	for _, text := range []*string{&h.BootID, &h.Hostname, &h.OS, &h.Arch, &h.Kernel} {
		*text = Truncate(*text, 255)
	}
	h.Capabilities = capabilities(h.Capabilities)
	return nil
}

// capabilities keeps the first 32 well-formed names, each once.
func capabilities(names []string) (kept []string) {
	for _, name := range names {
		if len(kept) < 32 && nameOf(name, 40) && !slices.Contains(kept, name) {
			kept = append(kept, name)
		}
	}
	return kept
}
