package api

// NodeSelector are the nodes that something is for, as a secret set or a grant: each that is
// named, and each that has all of the labels. Without a member they are none.
type NodeSelector struct {
	Nodes    []string `json:"nodes,omitempty" limit:"..200"` // ids or names; names in answers
	Labels   Labels   `json:"labels,omitempty"`
	AllNodes bool     `json:"all_nodes,omitempty"` // those to come included, in place of both
}

// IsEmpty reports whether they are no nodes at all.
func (p NodeSelector) IsEmpty() bool { return !p.AllNodes && len(p.Nodes) == 0 && len(p.Labels) == 0 }

// Validate names the first member that breaks its rule.
func (p NodeSelector) Validate() error {
	switch {
	case p.AllNodes && (len(p.Nodes) > 0 || len(p.Labels) > 0):
		return Errorf(Invalid, "all_nodes stands alone, without nodes and labels")
	case len(p.Nodes) > 200:
		return Errorf(Invalid, "nodes has %d nodes, and 200 is the most; name them by labels", len(p.Nodes))
	}
	return p.Labels.Validate()
}
