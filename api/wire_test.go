package api_test

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// Other implementations depend on these exact encodings.
func TestJSONEncoding(t *testing.T) {
	at := time.Date(2026, 11, 30, 12, 0, 0, 0, time.UTC)
	cursor, tier := int64(42), 2
	for want, v := range map[string]any{
		`{"id":"cmd_1","kind":"stop","created_at":"2026-11-30T12:00:00Z",` +
			`"expires_at":"2026-11-30T12:00:00Z","start_by":"2026-11-30T12:00:00Z",` +
			`"payload":{"a":1}}`: api.Command{
			ID: "cmd_1", Kind: "stop", CreatedAt: at, ExpiresAt: at, StartBy: &at, Payload: json.RawMessage(`{"a":1}`),
		},
		`{"data":"{\"id\": 1}","seq":7,"signature":"AQI=","key":"k1","state":"queued"}`: api.CommandItem{
			Envelope: api.Envelope{Data: `{"id": 1}`, Seq: 7, Signature: []byte{1, 2}, Key: "k1"}, State: api.Queued,
		},
		`{"commands":[{"a":1}],"more":true,"cursor":42}`: api.CommandsResponse{
			Commands: []json.RawMessage{json.RawMessage(`{"a":1}`)}, More: true, Cursor: 42,
		},
		`{"status":"failed","reason":"start_deadline_exceeded","error":"no","output":{"a":1},` +
			`"started_at":"2026-11-30T12:00:00Z",` +
			`"finished_at":"2026-11-30T12:00:00Z","attempt":2}`: api.ResultRequest{
			ID: "cmd_1", Result: api.Result{
				Status:     api.OutcomeFailed,
				Reason:     "start_deadline_exceeded",
				Error:      "no",
				Output:     json.RawMessage(`{"a":1}`),
				StartedAt:  &at,
				FinishedAt: &at,
				Attempt:    2,
			},
		},
		`{"status":"succeeded"}`: api.Result{Status: api.OutcomeSucceeded},
		`{"cpu_cores":8,"mem_bytes":1,"disk_bytes":2,"seq":3,"hello":{"boot_id":"b","tier":2},` +
			`"process":{"rss_bytes":4},"applied":{"commands":0},` +
			`"unacked_results":["cmd_1"]}`: api.HeartbeatRequest{
			CPUCores:       8,
			MemBytes:       1,
			DiskBytes:      2,
			Seq:            3,
			Hello:          &api.Hello{BootID: "b", Tier: &tier},
			Process:        &api.ProcessStats{RSSBytes: 4},
			Applied:        &api.JournalProgress{},
			UnackedResults: []string{"cmd_1"},
			Dropped:        []string{"x"},
		},
		`{"commands":42}`:            api.CursorsResponse{Cursors: api.Cursors{Commands: &cursor}, Tag: "x"},
		`{}`:                         api.CursorsResponse{},
		`{"app_id":"a","app":"web"}`: api.ServicesPayload{AppID: "a", App: "web"},
	} {
		if data, err := json.Marshal(v); err != nil || string(data) != want {
			t.Errorf("Marshal(%T) =\n%s\nwant\n%s\nerror: %v", v, data, want, err)
		}
	}
}

func TestUnknownFieldsAreIgnored(t *testing.T) {
	for text, v := range map[string]any{
		`{"id": "cmd_1", "kind": "stop", "expires_at": "2026-11-30T12:00:00Z", ` +
			`"priority": {"a": [1]}, "payload": {}}`: new(api.Command),
		`{"data": "x", "seq": 1, "signature": "AQI=", "key": "k", ` +
			`"state": "future_name", "trace": {}}`: new(api.CommandItem),
		`{"commands": [], "more": false, "cursor": 1, "hint": null}`: new(api.CommandsResponse),
		`{"server_time": "2026-11-30T12:00:00Z", "next_heartbeat_s": 10, ` +
			`"cursors": {"secrets": 3}, "config": {}}`: new(api.HeartbeatResponse),
		`{"type": "/problems/x", "status": 400, "detail": "d", "code": "x", "extra": [1]}`: new(api.Error),
	} {
		if err := json.Unmarshal([]byte(text), v); err != nil {
			t.Errorf("Unmarshal(%T) = %v, want nil", v, err)
		}
	}
}

// validator is implemented by requests that validate their fields.
type validator interface{ Validate() error }

func TestRequestValidation(t *testing.T) {
	tooLong, tier := strings.Repeat("x", 256), 4
	reportWithEvents := func(n int) api.Report { return api.Report{Events: make([]api.EventReport, n)} }
	for name, c := range map[string]struct {
		req     validator
		wantErr string // error substring; empty if valid
	}{
		"join":                   {api.JoinRequest{Token: "t", CSR: "c"}, ""},
		"join without token":     {api.JoinRequest{CSR: "c"}, "token is required"},
		"join without CSR":       {api.JoinRequest{Token: "t"}, "csr is required"},
		"join, large CSR":        {api.JoinRequest{Token: "t", CSR: strings.Repeat("x", 8<<10+1)}, "csr"},
		"join, short machine ID": {api.JoinRequest{Token: "t", CSR: "c", MachineID: "0123"}, "machine_id"},
		"join, non-hex machine ID": {
			api.JoinRequest{Token: "t", CSR: "c", MachineID: strings.Repeat("/", 64)}, "machine_id",
		},
		"join, tier 4": {api.JoinRequest{Token: "t", CSR: "c", Tier: &tier}, "tier"},
		"join, short key": {
			api.JoinRequest{Token: "t", CSR: "c", EncryptionKey: make([]byte, 31)}, "encryption_key",
		},
		"join, long hostname":  {api.JoinRequest{Token: "t", CSR: "c", Hostname: tooLong}, "hostname"},
		"join, long version":   {api.JoinRequest{Token: "t", CSR: "c", AgentVersion: tooLong}, "agent_version"},
		"join, bad labels":     {api.JoinRequest{Token: "t", CSR: "c", Labels: api.Labels{"": ""}}, "labels"},
		"join, short approval": {api.JoinRequest{Token: "t", CSR: "c", Approval: make([]byte, 31)}, "approval"},
		"join, approval":       {api.JoinRequest{Token: "t", CSR: "c", Approval: make([]byte, 32)}, ""},
		"approve without code": {api.ApproveNodeRequest{Node: "n"}, "code"},
		"renew without CSR":    {api.RenewRequest{}, "csr"},
		"renew, long key":      {api.RenewRequest{CSR: "c", EncryptionKey: make([]byte, 33)}, "encryption_key"},
		"renew":                {api.RenewRequest{CSR: "c"}, ""},
		"nonce":                {api.TrustRequest{Nonce: strings.Repeat("n", 64)}, ""},
		"no nonce":             {api.TrustRequest{}, ""},
		"long nonce":           {api.TrustRequest{Nonce: strings.Repeat("n", 65)}, "nonce"},
		"invalid nonce":        {api.TrustRequest{Nonce: "a b"}, "nonce"},
		"wait":                 {api.CursorsRequest{WaitS: 60}, ""},
		"long wait":            {api.CursorsRequest{WaitS: 61}, "wait"},
		"negative wait":        {api.CursorsRequest{WaitS: -1}, "wait"},
		"result": {
			api.ResultRequest{Result: api.Result{
				Status: api.OutcomeUnknown, Error: strings.Repeat("x", api.MaxMessage),
			}},
			"",
		},
		"result without status":  {api.ResultRequest{}, "status"},
		"result, invalid status": {api.ResultRequest{Result: api.Result{Status: "lost"}}, "status"},
		"result, long error": {
			api.ResultRequest{Result: api.Result{Status: "failed", Error: strings.Repeat("x", api.MaxMessage+1)}},
			"error",
		},
		"result, large output": {
			api.ResultRequest{Result: api.Result{Status: "failed", Output: make([]byte, api.MaxOutput+1)}}, "output",
		},
		"result, long reason": {
			api.ResultRequest{Result: api.Result{Status: "failed", Reason: strings.Repeat("x", 41)}}, "reason",
		},
		"result, attempt -1": {api.ResultRequest{Result: api.Result{Status: "failed", Attempt: -1}}, "attempt"},
		"command":            {api.SendCommandRequest{Node: "n", Kind: "stop"}, ""},
		"command, no node":   {api.SendCommandRequest{Kind: "stop"}, "node"},
		"command, no kind":   {api.SendCommandRequest{Node: "n"}, "kind"},
		"command, expiry -1": {api.SendCommandRequest{Node: "n", Kind: "stop", ExpiresInS: -1}, "expires_in_s"},
		"command, TTL too long": {
			api.SendCommandRequest{Node: "n", Kind: "stop", ExpiresInS: 30*86400 + 1}, "expires_in_s",
		},
		"token":                 {api.CreateJoinTokenRequest{ExpiresInS: 30 * 86400}, ""},
		"token, bad name":       {api.CreateJoinTokenRequest{Name: "Web 1"}, "name"},
		"token, TTL too long":   {api.CreateJoinTokenRequest{ExpiresInS: 30*86400 + 1}, "expires_in_s"},
		"token, bad labels":     {api.CreateJoinTokenRequest{Labels: api.Labels{"a": "b,c"}}, "labels"},
		"report, too long":      {reportWithEvents(101), "at most"},
		"report, no event kind": {reportWithEvents(1), "kind"},
		"report, invalid state": {
			api.Report{Deployments: []api.DeploymentReport{{DeploymentID: "dep_1", State: api.DeploymentWaiting}}},
			"state",
		},
		"report, long message": {
			api.Report{
				Deployments: []api.DeploymentReport{
					{
						DeploymentID: "dep_1",
						State:        api.DeploymentFailed,
						Message:      strings.Repeat("x", api.MaxMessage+1),
					},
				},
			}, "message",
		},
		"report": {
			api.Report{
				Deployments: []api.DeploymentReport{{DeploymentID: "dep_1", State: api.DeploymentRemoved}},
				Events:      []api.EventReport{{Kind: "command_conflict"}},
			}, "",
		},
	} {
		err := c.req.Validate()
		switch {
		case c.wantErr == "" && err != nil:
			t.Errorf("%s: Validate() = %v, want nil", name, err)
		case c.wantErr != "" &&
			(err == nil || !strings.Contains(err.Error(), c.wantErr) ||
				!errors.Is(err, api.Invalid) && !errors.Is(err, api.TooLarge)):
			t.Errorf("%s: Validate() = %v, want an error containing %q", name, err, c.wantErr)
		}
	}
}

func TestResponseHTTPStatus(t *testing.T) {
	command := func(waited bool, s api.State) api.SendCommandResponse {
		return api.SendCommandResponse{CommandStatus: api.CommandStatus{ID: "cmd_1", State: s}, WaitApplied: waited}
	}
	deployed := func(waited bool, s api.DeploymentState) api.DeployAppResponse {
		return api.DeployAppResponse{
			WaitApplied: waited, Items: []api.Deployment{{State: api.DeploymentRunning}, {State: s}},
		}
	}
	for name, c := range map[string]struct {
		resp interface{ HTTPStatus() int }
		want int
	}{
		"command, no wait":        {command(false, api.Queued), 201},
		"command, wait timed out": {command(true, api.Acked), 202},
		"command finished":        {command(true, api.Lost), 200},
		"deploy, no wait":         {deployed(false, api.DeploymentWaiting), 201},
		"deploy, wait timed out":  {deployed(true, api.DeploymentStarting), 202},
		"deploy finished":         {deployed(true, api.DeploymentFailed), 200},
		"new app":                 {api.PutAppResponse{Created: true}, 201},
		"changed app":             {api.PutAppResponse{}, 200},
		"no commands":             {api.AppCommands{}, 200},
		"all commands finished":   {api.AppCommands{Items: []api.CommandStatus{{State: api.Failed}}}, 200},
		"some commands unfinished": {
			api.AppCommands{Items: []api.CommandStatus{{State: api.Failed}, {State: api.Acked}}}, 202,
		},
	} {
		if got := c.resp.HTTPStatus(); got != c.want {
			t.Errorf("%s: HTTPStatus() = %d, want %d", name, got, c.want)
		}
	}
	if got, want := command(false, api.Queued).Location(), "/api/v1/commands/cmd_1"; got != want {
		t.Errorf("Location() = %q, want %q", got, want)
	}
}

func TestCursorsETag(t *testing.T) {
	one, two := int64(1), int64(2)
	a := api.CursorsResponse{Cursors: api.Cursors{Commands: &one}}
	b := api.CursorsResponse{Cursors: api.Cursors{Commands: &two}}
	otherCursor := api.CursorsResponse{Cursors: api.Cursors{Trust: &one}}
	if a.ETag() == b.ETag() || a.ETag() == otherCursor.ETag() ||
		!strings.HasPrefix(a.ETag(), `"`) || !strings.HasSuffix(a.ETag(), `"`) {
		t.Errorf("ETags = %s, %s, %s; want distinct quoted values", a.ETag(), b.ETag(), otherCursor.ETag())
	}
	a.SetETag(`"opaque-etag"`)
	if a.ETag() != `"opaque-etag"` {
		t.Errorf("ETag() = %s, want the value passed to SetETag", a.ETag())
	}
}
