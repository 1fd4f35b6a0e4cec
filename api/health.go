package api

import "encoding/json/jsontext"

// Health describes a node's current ability to run workloads. A report expires
// after six heartbeat intervals or 60 seconds, whichever is longer. See
// PROTOCOL.md, "Health".
type Health struct {
	// Health of up to 8 runtimes, by runtime name.
	Runtimes map[string]RuntimeHealth `json:"runtimes,omitempty"`
	// Optional features that the node currently offers. The server retains the
	// first 32 distinct names of 1 to 40 letters, digits, "-" or "_".
	Features []string     `json:"features,omitempty"`
	State    *StateHealth `json:"state,omitempty"` // health of the agent's state directory
	// Access to the fleet's image registry. Omitted if unknown.
	Registry *RegistryHealth `json:"registry,omitempty"`
	// State of the reverse proxy. Omitted unless ingress is enabled.
	Ingress *IngressHealth `json:"ingress,omitempty"`
	// State of the WireGuard mesh. Omitted unless the mesh is enabled.
	Mesh *MeshHealth `json:"mesh,omitempty"`
	// Why the node does not offer managed databases, for example because they are
	// disabled or its network isolation check failed. Truncated to 4 KiB.
	IsolationError string `json:"isolation_error,omitempty"`

	dropped []string // names of the invalid fields that were dropped during decoding
}

// StateHealth reports whether the agent can write to its state directory.
// Commands cannot run unless the agent can record them there first.
type StateHealth struct {
	Writable bool   `json:"writable"`
	Message  string `json:"message,omitempty"` // the write error, if not writable
}

// RegistryHealth reports whether the node can reach the fleet's image registry.
// A node that cannot reach a configured registry gets no new instances.
type RegistryHealth struct {
	// False if there is no registry to check.
	Configured bool `json:"configured"`
	// False only after two consecutive checks have failed.
	Reachable bool `json:"reachable"`
	// Why the last check failed. Truncated to 4 KiB.
	Error string `json:"error,omitempty"`
}

// RuntimeHealth describes whether a runtime can currently run instances.
type RuntimeHealth struct {
	Available bool `json:"available"`
	// Machine-readable reason for being unavailable: absent, forbidden,
	// unresponsive, too_old, or refused (any other error). Truncated to 40
	// bytes.
	Reason string `json:"reason,omitempty"`
	// Human-readable explanation and remedy. Truncated to 4 KiB.
	Message string `json:"message,omitempty"`
}

// UnmarshalJSONFrom drops invalid fields and truncates long strings.
func (h *Health) UnmarshalJSONFrom(in *jsontext.Decoder) error {
	type plain Health
	dropped, err := decodeLenient(in, (*plain)(h))
	if err != nil {
		return err
	}
	if len(h.Runtimes) > 8 {
		h.Runtimes, dropped = nil, append(dropped, "runtimes")
	}
	for name, r := range h.Runtimes {
		h.Runtimes[name] = RuntimeHealth{r.Available, Truncate(r.Reason, 40), Truncate(r.Message, MaxMessage)}
	}
	if h.State != nil {
		h.State.Message = Truncate(h.State.Message, MaxMessage)
	}
	if i := h.Ingress; i != nil {
		i.Reason, i.Message = IngressReason(Truncate(string(i.Reason), 40)), Truncate(i.Message, MaxMessage)
	}
	if m := h.Mesh; m != nil {
		m.Reason, m.Message = MeshReason(Truncate(string(m.Reason), 40)), Truncate(m.Message, MaxMessage)
		m.Peers = min(max(m.Peers, 0), MaxMeshNodes)
		m.Connected = min(max(m.Connected, 0), m.Peers)
	}
	if h.Registry != nil {
		h.Registry.Error = Truncate(h.Registry.Error, MaxMessage)
	}
	h.IsolationError = Truncate(h.IsolationError, MaxMessage)
	h.Features, h.dropped = sanitizeCapabilities(h.Features), dropped
	return nil
}
