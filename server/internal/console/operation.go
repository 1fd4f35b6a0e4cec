package console

import (
	"github.com/beckon-fleet/beckon/api"
)

func loadOperations(r *request) api.Page[api.Operation] {
	return getFiltered(r, api.ListOperations, api.ListOperationsRequest(backupListRequest(r)))
}

// operationView is the data of the "operation" component.
type operationView struct {
	api.Operation
	Backup, SafetyBackup *api.Backup   // nil if there is none, or it was deleted
	Export               *api.Transfer // nil unless the user can download a finished export
}

func loadOperation(r *request) operationView {
	return describeOperation(r, get(r, api.GetOperation, api.OperationRequest{ID: r.PathValue("id")}))
}

func describeOperation(r *request, op api.Operation) operationView {
	view := operationView{Operation: op}
	if op.BackupID != "" {
		view.Backup = getOptional(r, api.GetBackup, api.BackupRequest{ID: op.BackupID})
	}
	if op.SafetyBackupID != "" {
		view.SafetyBackup = getOptional(r, api.GetBackup, api.BackupRequest{ID: op.SafetyBackupID})
	}
	if op.Kind == api.OperationExport && op.State == api.OperationSucceeded {
		view.Export = getOptional(r, api.GetTransfer, api.TransferRequest{ID: op.TransferID})
	}
	return view
}

func operationURL(res api.OperationResponse) string { return "/operations/" + res.ID }
