package console

import (
	"encoding/json"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/console/form"
)

func loadCommands(r *request) api.Page[api.CommandStatus] {
	return getFiltered(r, api.ListCommands, api.ListCommandsRequest{
		PageRequest: r.pageRequest(), Node: r.filter("node"), App: r.filter("app"),
		State: api.State(r.FormValue("state")),
	})
}

func loadCommand(r *request) api.CommandStatus {
	return get(r, api.GetCommand, api.CommandRequest{ID: r.PathValue("id")})
}

// commandApp returns the name of the app that a command affects, or "".
func commandApp(c api.CommandStatus) string {
	var payload api.ServicesPayload // the payload of every app command has an "app" field
	if json.Unmarshal(c.Payload, &payload) != nil {
		return ""
	}
	return payload.App
}

func loadBatches(r *request) api.Page[api.Batch] {
	return get(r, api.ListBatches, api.ListBatchesRequest{PageRequest: r.pageRequest()})
}

type batchPage struct {
	Batch    api.Batch
	Commands api.Page[api.CommandStatus]
}

func loadBatch(r *request) batchPage {
	batch := get(r, api.GetBatch, api.BatchRequest{ID: r.PathValue("id")})
	return batchPage{batch, get(r, api.ListCommands, api.ListCommandsRequest{
		PageRequest: r.pageRequest(), Batch: batch.ID, State: api.State(r.FormValue("state")),
	})}
}

var payloadField = form.Field{Name: "payload", Label: "Payload (JSON)", Type: "textarea", Value: "{}"}

func kindField() form.Field {
	f := form.Field{Name: "kind", Label: "Command", Value: api.Diagnostics.Name()}
	for _, kind := range api.Kinds {
		f.Options = append(f.Options, form.Option{Value: kind.Name(), Label: titleFor(kind.Name())})
	}
	return f
}

func buildChangeBatchRequest(v *form.Values) api.ChangeBatchRequest {
	return api.ChangeBatchRequest{ID: v.String("id")}
}

var commandActions = map[string]anyAction{
	"command/send": action[api.SendCommandRequest, api.SendCommandResponse]{
		endpoint: api.SendCommand,
		label:    "Send command", title: "Send a command to a node", message: "Command queued",
		fields: []form.Field{{Name: "node", Label: "Node", Required: true}, kindField(), payloadField},
		build: func(v *form.Values) api.SendCommandRequest {
			return api.SendCommandRequest{Node: v.String("node"), Kind: v.String("kind"), Payload: v.JSON("payload")}
		},
		redirect: func(res api.SendCommandResponse) string { return "/commands/" + res.ID },
	},
	"command/cancel": action[api.CancelCommandRequest, api.CommandStatus]{
		endpoint: api.CancelCommand, destructive: true,
		label: "Cancel command", title: "Cancel $kind on $node?", message: "Command canceled",
		help:  "The command will not run.",
		build: func(v *form.Values) api.CancelCommandRequest { return api.CancelCommandRequest{ID: v.String("id")} },
	},
	"command/abandon": action[api.AbandonCommandRequest, api.CommandStatus]{
		endpoint: api.AbandonCommand, destructive: true,
		label: "Abandon", title: "Abandon $kind on $node?", message: "Command abandoned",
		help:   "The server stops waiting for the result. The command may still run on the node.",
		fields: []form.Field{{Name: "reason", Label: "Reason", Required: true}},
		build: func(v *form.Values) api.AbandonCommandRequest {
			return api.AbandonCommandRequest{ID: v.String("id"), Reason: v.String("reason")}
		},
	},
	"batch/create": action[api.CreateBatchRequest, api.CreateBatchResponse]{
		endpoint: api.CreateBatch,
		label:    "Create batch", title: "Send a command to many nodes", message: "Batch created",
		fields: []form.Field{
			{Name: "labels", Label: "Node labels", Placeholder: "site=berlin", Required: true},
			kindField(),
			payloadField,
			{Name: "parallel", Label: "Nodes at a time", Type: "number", Placeholder: "Unlimited"},
			{Name: "failures", Label: "Pause after this many failures", Type: "number", Placeholder: "Never"},
		},
		build: func(v *form.Values) api.CreateBatchRequest {
			return api.CreateBatchRequest{
				Labels: v.Labels("labels"), Kind: v.String("kind"), Payload: v.JSON("payload"),
				MaxParallel: v.Int("parallel"), MaxFailures: v.Int("failures"),
			}
		},
		redirect: func(res api.CreateBatchResponse) string { return "/batches/" + res.ID },
	},
	"batch/resume": action[api.ChangeBatchRequest, api.Batch]{
		endpoint: api.ResumeBatch, build: buildChangeBatchRequest,
		label: "Resume", title: "Resume $kind for $target?", message: "Batch resumed",
		help: "The remaining nodes receive the command.",
	},
	"batch/cancel": action[api.ChangeBatchRequest, api.Batch]{
		endpoint: api.CancelBatch, build: buildChangeBatchRequest, destructive: true,
		label: "Cancel batch", title: "Cancel $kind for $target?", message: "Batch canceled",
		help: "Commands that have already started continue.",
	},
}
