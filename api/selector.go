package api

// NodeSelector selects the nodes that a [SecretSet], an SSH access [Grant] or an
// agent upgrade applies to: the listed nodes plus those matching the labels. An
// empty selector matches no nodes, and Kubernetes clusters never match.
type NodeSelector struct {
	// Node IDs or names; responses use names. Names are resolved when the
	// selector is stored, so a later node with the same name does not match.
	Nodes []string `json:"nodes,omitempty" limit:"..200"`
	// Selects every active node that has all of these labels.
	Labels Labels `json:"labels,omitempty"`
	// Selects all current and future nodes. Cannot be combined with nodes or
	// labels.
	AllNodes bool `json:"all_nodes,omitempty"`
}

// IsEmpty reports whether no selection criteria are set.
func (s NodeSelector) IsEmpty() bool { return !s.AllNodes && len(s.Nodes) == 0 && len(s.Labels) == 0 }

// Validate returns an [Invalid] error for the first invalid field.
func (s NodeSelector) Validate() error {
	switch {
	case s.AllNodes && (len(s.Nodes) > 0 || len(s.Labels) > 0):
		return Errorf(Invalid, "all_nodes cannot be combined with nodes or labels")
	case len(s.Nodes) > 200:
		return Errorf(Invalid, "nodes has %d items (maximum: 200); use labels instead", len(s.Nodes))
	}
	return s.Labels.Validate()
}
