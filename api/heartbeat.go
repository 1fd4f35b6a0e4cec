package api

import (
	"encoding/json/jsontext"
	"net/http"
	"slices"
	"time"
)

// Heartbeat reports a node's liveness, capacity and status. Malformed JSON,
// duplicate JSON field names or invalid capacity fields (`cpu_cores`, `mem_bytes`
// and `disk_bytes`) cause a 400. Any other invalid field is dropped and listed in
// the response's warnings. See PROTOCOL.md, "Heartbeat".
var Heartbeat = Endpoint[HeartbeatRequest, HeartbeatResponse]{
	Method: http.MethodPost, Path: "/agent/v1/heartbeat", AllowUnapproved: true, Callers: AnyNode,
}

// HeartbeatRequest is a node's periodic status report. An omitted field means
// unknown, not zero.
type HeartbeatRequest struct {
	// Number of CPU cores.
	CPUCores int `json:"cpu_cores" limit:"1.."`
	// Total memory in bytes.
	MemBytes int64 `json:"mem_bytes" limit:"1.."`
	// Size in bytes of the file system that holds the state directory.
	DiskBytes int64 `json:"disk_bytes" limit:"1.."`

	// Counter that starts at 1 in each agent session (one run of the agent
	// process). An out-of-order heartbeat keeps the node online, but its
	// contents are ignored.
	Seq int64 `json:"seq,omitempty"`
	// The agent's description of itself and its machine. Sent in a session's
	// first heartbeat, when it changes, when the server requests it, and after
	// command results are confirmed.
	Hello *Hello `json:"hello,omitempty"`
	// Resource usage of the agent process.
	Process *ProcessStats `json:"process,omitempty"`
	// How the agent is currently notified of new work.
	TransportStatus *TransportStatus `json:"transport_status,omitempty"`
	// TLS-intercepting proxy in use. Ignored unless the request is signed.
	Proxy *Proxy `json:"proxy,omitempty"`
	// Progress of the agent's journal (its on-disk record of commands), which
	// lets the server detect that the node's state was reverted to an older copy.
	Applied *JournalProgress `json:"applied,omitempty"`
	// IDs of commands whose results the server has not confirmed. Informational
	// only.
	UnackedResults []string `json:"unacked_results,omitempty"`
	// Current runtime health.
	Health *Health `json:"health,omitempty"`
	// Latest usage sample. Each sample is sent once.
	Metrics *Metrics `json:"metrics,omitempty"`
	// Node clock minus server clock, in seconds.
	ClockSkewS *int64 `json:"clock_skew_s,omitempty"`
	// Digest of the applied configuration.
	ConfigDigest string `json:"config_digest,omitempty"`

	// Paths of invalid fields that were dropped during decoding.
	Dropped []string `json:"-"`
}

// Hello is an agent's description of itself and its machine. It rarely changes,
// so most heartbeats omit it. Strings are truncated to 255 bytes.
type Hello struct {
	BootID   string `json:"boot_id,omitempty"`
	Hostname string `json:"hostname,omitempty"`
	OS       string `json:"os,omitempty"`
	Arch     string `json:"arch,omitempty"`
	Kernel   string `json:"kernel,omitempty"`
	// Protocol extensions that the agent supports, such as config-digest. The
	// server retains the first 32 distinct names of 1 to 40 letters, digits,
	// "-" or "_".
	Capabilities []string `json:"capabilities,omitempty"`
	// Highest privilege level that the node grants the server, chosen when it
	// joined: 0 (read-only) to 3 (full control).
	Tier         *int          `json:"tier,omitempty"`
	Installation *Installation `json:"installation,omitempty"`
	// Versions of up to 8 available runtimes, by runtime name.
	Runtimes map[string]string `json:"runtimes,omitempty"`
	// Set by the agent of a Kubernetes cluster, whose `tier` is the highest access
	// tier that its Helm release allows.
	Kubernetes *KubernetesInfo `json:"kubernetes,omitempty"`

	dropped []string
}

// Installation describes how the agent was installed.
type Installation struct {
	// One of systemd, container, helm or manual.
	Kind string `json:"kind"`
	// Why the agent refuses remote upgrades, and how to upgrade it instead.
	// Omitted if it accepts them.
	UpgradesDisabled string `json:"upgrades_disabled,omitempty"`
}

// ProcessStats is the resource usage of the agent process.
type ProcessStats struct {
	// Resident memory in bytes.
	RSSBytes int64 `json:"rss_bytes,omitempty"`
	// Number of goroutines, or threads for agents not written in Go.
	Goroutines int `json:"goroutines,omitempty"`
}

// Transports lists the ways in which an agent can be notified of new work, in
// order of preference. See PROTOCOL.md, "Transport fallback".
var Transports = []string{"stream", "long_poll", "interval"}

// TransportStatus describes how an agent is notified of new work.
type TransportStatus struct {
	// One of stream (server-sent events), long_poll, or interval (heartbeat
	// responses only).
	Transport string `json:"transport"`
	// Human-readable reason for falling back from a preferred transport.
	Reason string `json:"reason,omitempty"`
	// Time at which the agent switched to this transport.
	Since *time.Time `json:"since,omitempty"`
}

// JournalProgress describes the progress of the agent's journal, its on-disk
// record of commands and results.
type JournalProgress struct {
	// Highest command sequence number recorded since the journal was created.
	Commands int64 `json:"commands"`
}

// HeartbeatResponse holds the node's cursors (the current versions of the resources
// that it syncs) and the time until the next heartbeat.
type HeartbeatResponse struct {
	// Current server time, from which the agent computes its clock offset.
	ServerTime time.Time `json:"server_time"`
	// Seconds until the next heartbeat. Values below 1 are treated as 1.
	NextHeartbeatS int `json:"next_heartbeat_s"`
	// The server has no `hello` from this agent process. The agent should
	// immediately send a heartbeat that includes `hello`.
	HelloRequested bool `json:"hello_requested"`
	// Current versions of the node's resources. The agent fetches those that
	// changed.
	Cursors Cursors `json:"cursors"`
	// Two processes are using this session ID. The agent should regenerate the
	// random part of the ID.
	NewSessionRequested bool `json:"new_session_requested,omitempty"`
	// IDs of up to 50 acked commands with no recorded result, oldest first.
	// After a server restore, up to 50 commands of unknown outcome are added if
	// the request included `hello`.
	ResultsRequested []string `json:"results_requested,omitempty"`
	// IDs of the deployments that the server expects on the node, including
	// those recorded as an [Orphan]. Set only if the request included `hello`.
	ActiveDeployments []string `json:"active_deployments,omitempty"`
	// Current node name. Set only if the request included `hello`.
	Name string `json:"name,omitempty"`
	// Descriptions of request fields that were ignored.
	Warnings []string `json:"warnings,omitempty"`
}

// Cursors identifies the current version of each resource that a node syncs.
// Agents compare them for equality only; an omitted cursor is unknown. A node
// awaiting approval receives only trust and config. See PROTOCOL.md, "Cursors".
type Cursors struct {
	// Version of the trust document, which lists the fleet's CAs and keys.
	Trust *int64 `json:"trust,omitempty"`
	// Digest of the node's configuration.
	Config string `json:"config,omitempty"`
	// Changes when a command is queued, is canceled or expires.
	Commands *int64 `json:"commands,omitempty"`
	// Changes with the node's log leases (time-limited requests to send an
	// app's logs). Zero if there are none.
	Logs *int64 `json:"logs,omitempty"`
	// Changes with the secret sets assigned to the node.
	Secrets *int64 `json:"secrets,omitempty"`
	// Changes with the SSH grants assigned to the node.
	Access *int64 `json:"access,omitempty"`
	// Version of the node's ingress configuration (the routes document). Omitted until
	// ingress is configured on the node or the server is restored from a backup.
	Routes *int64 `json:"routes,omitempty"`
	// Version of the node's mesh configuration (the peers document). Omitted until the
	// mesh is configured on the node or the server is restored from a backup.
	Peers *int64 `json:"peers,omitempty"`
	// Version of the upgrade document, which names the agent version that the node
	// should run. Omitted until an upgrade is requested.
	Upgrade *int64 `json:"upgrade,omitempty"`
}

// GetCursors long-polls for cursor changes. It responds as soon as the ETag
// differs from If-None-Match, or with 304 when the wait times out. See
// PROTOCOL.md, "Long polling".
var GetCursors = Endpoint[CursorsRequest, CursorsResponse]{
	Method: http.MethodGet, Path: "/agent/v1/cursors", AllowUnapproved: true, Callers: AnyNode,
}

// CursorsRequest holds the parameters of a long poll.
type CursorsRequest struct {
	// Seconds to wait for a change. Default: 0.
	WaitS int `query:"wait" json:"-" limit:"0..60"`
	// ETag of the last response.
	IfNoneMatch string `header:"If-None-Match" json:"-"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (r CursorsRequest) Validate() error {
	if r.WaitS < 0 || r.WaitS > int(MaxWait) {
		return Errorf(Invalid, "wait must be 0 to %d seconds", MaxWait)
	}
	return nil
}

// CursorsResponse is the node's current cursors. Clients must reuse the ETag
// header rather than compute it, because a newer server may include cursors
// they do not recognize.
type CursorsResponse struct {
	Cursors
	Tag string `json:"-"`
}

// ETag returns the ETag received from the server, or else one computed from the
// content.
func (r CursorsResponse) ETag() string {
	if r.Tag != "" {
		return r.Tag
	}
	return etag(r)
}

// SetETag records the ETag header of the response.
func (r *CursorsResponse) SetETag(tag string) { r.Tag = tag }

// Validate checks that the capacity fields are positive.
func (r HeartbeatRequest) Validate() error {
	if r.CPUCores <= 0 || r.MemBytes <= 0 || r.DiskBytes <= 0 {
		return Errorf(Invalid, "cpu_cores, mem_bytes and disk_bytes must be positive")
	}
	return nil
}

// UnmarshalJSONFrom drops invalid fields and lists them in Dropped. Duplicate JSON
// field names and undecodable capacity fields are errors.
func (r *HeartbeatRequest) UnmarshalJSONFrom(in *jsontext.Decoder) error {
	type plain HeartbeatRequest
	dropped, err := decodeLenient(in, (*plain)(r), "cpu_cores", "mem_bytes", "disk_bytes")
	if r.Hello != nil {
		dropped = append(dropped, prefixFields("hello", r.Hello.dropped)...)
	}
	if r.Health != nil {
		dropped = append(dropped, prefixFields("health", r.Health.dropped)...)
	}
	if r.Metrics != nil {
		r.Metrics.dropOverCapacity(r.MemBytes, r.DiskBytes)
		dropped = append(dropped, prefixFields("metrics", r.Metrics.dropped)...)
	}
	r.Dropped = dropped
	return err
}

// UnmarshalJSONFrom drops invalid fields and truncates long strings.
func (h *Hello) UnmarshalJSONFrom(in *jsontext.Decoder) error {
	type plain Hello
	dropped, err := decodeLenient(in, (*plain)(h))
	h.dropped = dropped
	if err != nil {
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
	if h.Installation != nil {
		h.Installation.UpgradesDisabled = Truncate(h.Installation.UpgradesDisabled, 255)
	}
	if k := h.Kubernetes; k != nil {
		for _, text := range []*string{&k.UID, &k.Version, &k.Namespace, &k.Release} {
			*text = Truncate(*text, 255)
		}
	}
	h.Capabilities = sanitizeCapabilities(h.Capabilities)
	return nil
}

// sanitizeCapabilities returns the first 32 distinct, well-formed names.
func sanitizeCapabilities(names []string) (valid []string) {
	for _, name := range names {
		if len(valid) < 32 && isIdentifier(name, 40) && !slices.Contains(valid, name) {
			valid = append(valid, name)
		}
	}
	return valid
}
