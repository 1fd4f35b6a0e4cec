package api

import "net/http"

// Leave permanently removes the calling node from the fleet. Unless forced,
// it fails with workloads_running while deployments may have instances on the
// node. See PROTOCOL.md, "Leave".
var Leave = Endpoint[LeaveRequest, LeaveResponse]{
	Method: http.MethodPost, Path: "/agent/v1/leave", AllowUnapproved: true, Callers: AnyNode,
	Errors: []Code{WorkloadsRunning},
}

// LeaveRequest holds the options for leaving the fleet.
type LeaveRequest struct {
	// Leave even if deployments remain. They are marked as failed.
	Force bool `query:"force" json:"-"`
}

// LeaveResponse is the node's new status.
type LeaveResponse struct {
	Status NodeStatus `json:"status"`
}
