package command

import (
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// DiagnosticsObserver stores the output of a successful diagnostics command as
// the node's latest diagnosis.
type DiagnosticsObserver struct{}

// Kinds implements [Observer].
func (DiagnosticsObserver) Kinds() []api.AnyKind { return []api.AnyKind{api.Diagnostics} }

// CommandChanged implements [Observer].
func (DiagnosticsObserver) CommandChanged(tx *store.Tx, c Command, to api.State, result *api.Result) error {
	if to != api.Succeeded || result == nil {
		return nil
	}
	var diagnosis api.Diagnosis
	if api.Unmarshal(result.Output, &diagnosis) != nil || diagnosis.Validate() != nil {
		return nil // invalid output remains visible in the command's result
	}
	return node.SaveDiagnosis(tx, c.NodeID, diagnosis)
}
