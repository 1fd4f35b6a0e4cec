package cli

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

func joinToken() api.JoinToken {
	return api.JoinToken{
		ID: idToken, NodeID: idWeb1, Node: "web-1", Kind: api.NodeKindMachine, State: api.TokenStateUnused,
		CreatedAt: *ago(time.Minute), ExpiresAt: *ago(-time.Hour),
	}
}

func TestTokens(t *testing.T) {
	f := newFakeServer(t)
	command := "beckon-agent join --url https://10.0.0.1:8443 --token bkn_join_A --ca-sha256 ab12"
	auto := joinToken()
	auto.AutoApprove = true
	stub(f, api.CreateJoinToken, api.CreatedJoinToken{JoinToken: joinToken(), Token: "bkn_join_A", Command: command},
		api.CreatedJoinToken{JoinToken: auto, Token: "bkn_join_A", Command: command, InstallCommand: "sh -c install"})
	used := joinToken()
	used.State, used.UsedAt = api.TokenStateUsed, ago(10*time.Second)
	stub(f, api.ListJoinTokens, api.Page[api.JoinToken]{Items: []api.JoinToken{joinToken(), used}})
	revoked := joinToken()
	revoked.State = api.TokenStateRevoked
	stub(f, api.RevokeJoinToken, revoked)

	line := "token create --name web-1 --label role=web --label zone=a,b " +
		"--expires 2h --replaces old --allow-machine-reuse"
	code, out, errOut := f.run(line)
	checkOutput(t, line, code, out, errOut, 0, command+"\n", lines(
		"Run this command on the machine. The token is single-use and expires in 1h.",
		"The machine must already have beckon-agent. To get a command that also installs it, "+
			"first run: beckon release add FILE",
		"The machine will join as web-1 ("+idWeb1+") and print an approval code. Approve it with:",
		"  beckon node approve web-1 --code CODE"))
	want := `POST /api/v1/join-tokens {"name":"web-1","labels":{"role":"web","zone":"a,b"},` +
		`"expires_in_s":7200,"replaces":"old","allow_machine_reuse":true}`
	if f.requests[0] != want || len(f.idempotencyKeys) != 1 {
		t.Errorf("sent %s with %d keys, want %s", f.requests[0], len(f.idempotencyKeys), want)
	}
	code, out, errOut = f.run("token create --auto-approve")
	checkOutput(t, "token create --auto-approve", code, out, errOut, 0, "sh -c install\n", lines(
		"Run this command on the machine. The token is single-use and expires in 1h.",
		"",
		"Behind a proxy, append --proxy URL or set HTTPS_PROXY. If the machine already has the agent:",
		"  "+command,
		"",
		"The machine will join as web-1 ("+idWeb1+"). Check its status with: beckon node list"))
	if want := `POST /api/v1/join-tokens {"auto_approve":true}`; f.requests[1] != want {
		t.Errorf("sent %s, want %s", f.requests[1], want)
	}
	_, _, errOut = f.run("token create --replaces old")
	checkContains(t, errOut, "will join as the replacement for old.")
	code, out, errOut = f.run("token list")
	checkOutput(t, "token list", code, out, errOut, 0, lines(
		"TOKEN                                     NODE   STATE   KIND     CREATED  EXPIRES  USED",
		idToken+"  web-1  unused  machine  1m ago   in 1h    -",
		idToken+"  web-1  used    machine  1m ago   -        10s ago"), "")
	code, out, errOut = f.run("token revoke " + idToken)
	checkOutput(t, "token revoke", code, out, errOut, 0, "token "+idToken+" for node web-1 revoked\n", "")
}

func TestNodes(t *testing.T) {
	f := newFakeServer(t)
	stub(f, api.ListNodes, api.Page[api.Node]{Items: []api.Node{web1(), web2(), pendingNode()}})
	duplicated := web2()
	duplicated.DuplicateAgent = &api.DuplicateAgent{
		Since: *ago(time.Hour), LastSeenAt: *ago(time.Minute), Address: "10.0.0.7",
	}
	stub(f, api.GetNode, web1(), duplicated, api.Errorf(api.NotFound, "node web-9 not found"))
	revoked := web1()
	revoked.Status, revoked.RevokedAt = api.StatusRevoked, &serverTime
	stub(f, api.RevokeNode, revoked, api.Errorf(api.NodeInactive, "node web-1 is already revoked"))

	code, out, errOut := f.run("node list --status active")
	checkOutput(t, "node list", code, out, errOut, 0, lines(
		"NODE                                       STATUS   PRESENCE  KIND     LAST SEEN  CPU  MEMORY  DISK  AGENT  PLATFORM     LABELS",
		"web-1                                      active   online    machine  4s ago     12%  26%     25%   0.1.0  linux/amd64  role=web, zone=a",
		"web-2                                      active   offline   machine  3m ago     -    -       -     -      -            -",
		"node_019ad5a0-0000-7000-8000-000000000009  pending  -         machine  -          -    -       -     -      -            -"), "")
	if want := "GET /api/v1/nodes?limit=100&status=active"; f.requests[0] != want {
		t.Errorf("sent %s, want %s", f.requests[0], want)
	}
	code, out, errOut = f.run("node show web-1")
	checkOutput(t, "node show", code, out, errOut, 0, lines(
		"name:                 web-1",
		"id:                   node_019ad5a0-0000-7000-8000-000000000001",
		"kind:                 machine",
		"status:               active",
		"availability:         schedulable",
		"presence:             online",
		"last seen:            2026-11-30 11:59:56 UTC (4s ago)",
		"labels:               role=web, zone=a",
		"hostname:             rack-7",
		"platform:             linux/amd64",
		"cpu cores:            8, 12% busy",
		"memory:               31.2 GiB, 8 GiB in use",
		"disk:                 476.8 GiB, 120 GiB in use",
		"metrics collected:    2026-11-30 11:59:48 UTC (12s ago)",
		"agent:                0.1.0",
		"protocol:             1",
		"tier:                 2, deploy",
		"settings:             tier 1, log level debug",
		"transport:            long poll",
		"runtimes:             docker=20.10.24",
		"capabilities:         config-digest",
		"certificate expires:  2026-12-01 08:05:00 UTC (in 20h)",
		"created:              2026-11-28 10:00:00 UTC (2d ago)",
		"joined:               2026-11-28 11:00:00 UTC (2d ago)",
		"",
		"CONDITION          STATUS   REASON       SINCE   MESSAGE",
		"Connected          True     Polling      1m ago  stream blocked by proxy",
		"ClockSynchronized  Unknown  NotReported  -       -",
		"",
		"INSTANCE                                                        CPU CORES  MEMORY   LIMIT    RESTARTS  STARTED",
		"beckon-web-00000011 (dep_019ad5a0-0000-7000-8000-000000000011)  0.25       100 MiB  256 MiB  0         1h ago",
		"dep_019ad5a0-0000-7000-8000-000000000012                        -          -        -        -         -"),
		"instances omitted from this list: 3\n")
	code, out, errOut = f.run("node show web-2")
	wantDuplicate := "duplicate identity:   2026-11-30 11:00:00 UTC (1h ago), " +
		"another agent is using this identity from 10.0.0.7\n"
	if code != 0 || errOut != "" || strings.Count(out, ":  ") != 25 || !strings.Contains(out, wantDuplicate) ||
		!strings.Contains(out, "memory:               -\n") ||
		!strings.Contains(out, "tier:                 not restricted at join time\n") {
		t.Errorf("node with unknown values: exit %d, unexpected output:\n%s%s", code, out, errOut)
	}
	code, out, errOut = f.run("node show web-9")
	checkOutput(t, "node show web-9", code, out, errOut, 4, "", "beckon: node web-9 not found\n")
	stub(f, api.ListDatabases, api.Page[api.Database]{
		Items: []api.Database{{DatabaseSpec: api.DatabaseSpec{Name: "orders"}}},
	})
	code, out, errOut = f.run("node revoke web-1")
	checkOutput(t, "node revoke", code, out, errOut, 0, "node web-1 ("+idWeb1+") revoked; "+
		"commands that it had not acknowledged are canceled, and its "+
		"other unfinished commands are marked lost (outcome unknown)\n", lines(
		"warning: the server can no longer manage these databases: orders",
		"their data is still on the machine; to manage them again, rejoin it with: "+
			"beckon token create --replaces web-1"))
	checkContains(t, f.lastRequest(), "node="+idWeb1)
	code, out, errOut = f.run("node revoke web-1")
	checkOutput(t, "node revoke again", code, out, errOut, 5, "", "beckon: node web-1 is already revoked\n")
}

func TestApproval(t *testing.T) {
	f := newFakeServer(t)
	awaiting, locked := web1(), web1()
	awaiting.Status, awaiting.ApprovalAttemptsLeft = api.StatusAwaitingApproval, new(4)
	locked.Status, locked.ApprovalAttemptsLeft = api.StatusAwaitingApproval, new(0)
	stub(f, api.GetNode, awaiting, locked)
	stub(f, api.ApproveNode, api.Errorf(api.ApprovalCodeWrong, "node web-1: incorrect approval code"), web1())
	stub(f, api.GetStatus, api.Status{AwaitingApproval: 2})
	stub(f, api.ListApps, api.Page[api.App]{})
	stub(f, api.ListRollouts, api.Page[api.Rollout]{})

	for _, want := range []string{
		"status:               awaiting_approval; read the code on the machine, " +
			"then run: beckon node approve web-1 --code CODE\n",
		"status:               awaiting_approval, locked after too many incorrect codes; " +
			"revoke the node and join again with a new token\n",
	} {
		code, out, errOut := f.run("node show web-1")
		if code != 0 || !strings.Contains(out, want) || !strings.Contains(out, "presence:             online") {
			t.Errorf("want %s, got exit %d\n%s%s", want, code, out, errOut)
		}
	}
	code, out, errOut := f.run("node approve web-1 --code 0000-0000")
	checkOutput(t, "a wrong code", code, out, errOut, 3, "", "beckon: node web-1: incorrect approval code\n")
	code, out, errOut = f.run("node approve web-1 --code k7qf2m9x")
	checkOutput(t, "node approve", code, out, errOut, 0,
		"node web-1 ("+idWeb1+") approved with labels role=web, zone=a\n", "")
	if want := `POST /api/v1/nodes/web-1/approve {"code":"k7qf2m9x"}`; f.requests[3] != want {
		t.Errorf("sent %s, want %s", f.requests[3], want)
	}
	want := "awaiting approval:    2, see: beckon node list --status awaiting_approval\n"
	if code, out, errOut := f.run("status"); !strings.Contains(out, want) {
		t.Errorf("status: exit %d\n%s%s", code, out, errOut)
	}
}

func TestStatus(t *testing.T) {
	f := newFakeServer(t)
	stub(f, api.GetStatus, api.Status{
		HeartbeatIntervalS: 20,
		Version:            "0.1.0",
		ProtocolMin:        1,
		ProtocolMax:        2,
		StartedAt:          *ago(26 * time.Hour),
		AgentURL:           "https://10.0.0.1:8443",
		CASHA256:           "ab12",
		Nodes:              map[api.Presence]int{api.Online: 3, api.Offline: 1, api.PresenceUnknown: 0},
		ByTransport:        map[string]int{"interval": 2},
		Deployments:        map[api.DeploymentState]int{api.DeploymentRunning: 4},
	})
	healthy := api.App{Name: "mail", Status: api.AppStatus{State: api.AppRunning}}
	stub(f, api.ListApps, api.Page[api.App]{Items: []api.App{healthy, webApp()}})
	stub(f, api.ListRollouts, api.Page[api.Rollout]{})
	code, out, errOut := f.run("status")
	checkOutput(t, "status", code, out, errOut, 0, lines(
		"server:               "+f.URL,
		"version:              0.1.0",
		"protocol:             1 to 2",
		"started:              2026-11-29 10:00:00 UTC (26h ago)",
		"agent URL:            https://10.0.0.1:8443",
		"CA fingerprint:       ab12",
		"active nodes:         1 offline, 3 online",
		"transports:           2 using periodic polling",
		"heartbeat interval:   20s",
		"apps:                 1 degraded, 1 running",
		"deployments:          4 running",
		"unfinished commands:  none",
		"",
		"APP  STATUS    READY  MESSAGE",
		"web  degraded  1/2    web-2 is offline",
	), "")
}

func TestDeployments(t *testing.T) {
	f := newFakeServer(t)
	failed := deployment(idDep2, "web-2", api.DeploymentFailed,
		"the instance exited with code 3 before it became ready\nlog one\nlog two")
	stub(f, api.ListDeployments, api.Page[api.Deployment]{
		Items: []api.Deployment{deployment(idDep1, "web-1", api.DeploymentRunning, ""), failed},
	})
	stub(f, api.GetDeployment, failed, deployment(idDep1, "web-1", api.DeploymentRunning, ""))

	code, out, errOut := f.run("deployment list --app web --node web-1 --state running --limit 7")
	checkOutput(t, "deployment list", code, out, errOut, 0, lines(
		"DEPLOYMENT                                APP  REVISION  NODE   STATE    READY  UPDATED  MESSAGE",
		idDep1+"  web  4         web-1  running  1/1    5s ago   -",
		idDep2+"  web  4         web-2  failed   -      5s ago   "+
			"the instance exited with code 3 before it became …"), "")
	if want := "GET /api/v1/deployments?app=web&limit=7&node=web-1&state=running"; f.requests[0] != want {
		t.Errorf("sent %s, want %s", f.requests[0], want)
	}
	code, out, errOut = f.run("deployment show " + idDep2)
	checkOutput(t, "deployment show", code, out, errOut, 0, lines(
		"id:          "+idDep2,
		"app:         web ("+idApp+")",
		"revision:    4",
		"node:        web-2 ("+idWeb2+")",
		"state:       failed",
		"command id:  "+idCmd1,
		"created:     2026-11-30 11:59:00 UTC (1m ago)",
		"updated:     2026-11-30 11:59:55 UTC (5s ago)",
		"message:",
		"    the instance exited with code 3 before it became ready",
		"    log one",
		"    log two"), "")
	_, out, _ = f.run("deployment show " + idDep1)
	checkContains(t, out, "beckon_web_web-1  docker   running (healthy)", "127.0.0.1:34567->8080/tcp", "sha256:77aa")
}

func TestCommands(t *testing.T) {
	f := newFakeServer(t)
	stub(f, api.ListCommands, api.Page[api.CommandStatus]{Items: []api.CommandStatus{
		restartCommand(idCmd1, "web-1", api.Succeeded),
		restartCommand(idCmd2, "web-2", api.Queued), restartCommand(idCmd2, "web-2", api.Failed),
		restartCommand(idCmd2, "web-2", api.Expired), restartCommand(idCmd2, "web-2", api.Lost),
	}})
	stub(f, api.GetCommand, restartCommand(idCmd2, "web-2", api.Failed))
	stub(f, api.CancelCommand, restartCommand(idCmd2, "web-2", api.Expired),
		api.Errorf(api.CommandAcked, "command already acknowledged"))

	code, out, errOut := f.run("command list --node web-2 --app web --state queued")
	checkOutput(t, "command list", code, out, errOut, 0, lines(
		"COMMAND                                   NODE   KIND     STATE                  CREATED  DETAIL",
		idCmd1+"  web-1  restart  succeeded              20s ago  -",
		idCmd2+"  web-2  restart  queued                 20s ago  waiting on web-2, offline since 11:57",
		idCmd2+"  web-2  restart  failed                 20s ago  the instance exited with code 3 …",
		idCmd2+"  web-2  restart  expired, never ran     20s ago  -",
		idCmd2+"  web-2  restart  lost, outcome unknown  20s ago  node_revoked"), "")
	code, out, errOut = f.run("command show " + idCmd2)
	checkOutput(t, "command show", code, out, errOut, 0, lines(
		"id:            "+idCmd2,
		"kind:          restart",
		"node:          web-2 ("+idWeb2+")",
		"state:         failed",
		"reason:        -",
		"waiting on:    -",
		"requested by:  -",
		"created:       2026-11-30 11:59:40 UTC (20s ago)",
		"expires:       2026-11-30 12:14:00 UTC (in 14m)",
		"delivered:     -",
		"acked:         2026-11-30 11:59:41 UTC (19s ago)",
		"finished:      2026-11-30 11:59:52 UTC (8s ago)",
		`payload:       {"app_id":"`+idApp+`","app":"web"}`,
		"result:        failed",
		"output:        -",
		"error:",
		"    the instance exited with code 3",
		"    log line one",
		"    log line two"), "")
	code, out, errOut = f.run("command cancel " + idCmd2)
	checkOutput(t, "command cancel", code, out, errOut, 0,
		"command "+idCmd2+" (restart on web-2) is expired, never ran\n", "")
	code, out, errOut = f.run("command cancel " + idCmd2)
	checkOutput(t, "command cancel", code, out, errOut, 5, "", "beckon: command already acknowledged\n")
}

// List commands fetch as many pages as they need. The fake server has seven events
// and returns at most three per page. Event 1 has a field unknown to the client, which
// JSON output must preserve. Each expected string lists the event numbers, with "!"
// after an event that has the unknown field, and then "+" and the next cursor.
func TestListPagination(t *testing.T) {
	f := newFakeServer(t)
	f.mux.HandleFunc("GET "+api.ListEvents.Path, func(w http.ResponseWriter, r *http.Request) {
		q := r.URL.Query()
		id, step, limit := 1, 1, 3
		if q.Get("newest_first") == "true" {
			id, step = 7, -1
		}
		if after, err := strconv.Atoi(q.Get("after")); err == nil {
			id = after + step
		}
		if n, err := strconv.Atoi(q.Get("limit")); err == nil {
			limit = min(limit, n)
		}
		items, next := []string{}, ""
		for ; id >= 1 && id <= 7 && len(items) < limit; id += step {
			item := fmt.Sprintf(`{"id":"evt_%d"}`, id)
			if id == 1 {
				item = `{"id":"evt_1","kind":"a","future_field":1}`
			}
			items = append(items, item)
		}
		if id >= 1 && id <= 7 {
			next = strconv.Itoa(id - step)
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"items":[%s],"next":%q}`, strings.Join(items, ","), next)
	})
	ids := func(line string) string {
		code, out, errOut := f.run(line + " -o json")
		var page struct {
			Items []struct {
				ID          string
				FutureField int `json:"future_field"`
			}
			Next string
		}
		if err := json.Unmarshal([]byte(out), &page); err != nil || code != 0 || errOut != "" {
			t.Fatalf("%s: exit %d, %v, %s%s", line, code, err, out, errOut)
		}
		text := ""
		for _, item := range page.Items {
			text += strings.TrimPrefix(item.ID, "evt_")
			text += strings.Repeat("!", item.FutureField)
		}
		return text + "+" + page.Next
	}
	for line, want := range map[string]string{
		"event list":                       "1!234567+",
		"event list --limit 2":             "67+",
		"event list --after 3":             "4567+",
		"event list --after 3 --limit 3":   "456+6",
		"event list --after= --limit 6":    "1!23456+6",
		"event list --subject x --limit 1": "7+",
	} {
		if got := ids(line); got != want {
			t.Errorf("%s: got %s, want %s", line, got, want)
		}
	}
	_, _, errOut := f.run("event list --after 3 --limit 3")
	if want := "more results available; raise --limit or continue with --after 6\n"; errOut != want {
		t.Errorf("got %q, want %q", errOut, want)
	}
}

func TestListStopsOnRepeatedCursor(t *testing.T) {
	f := newFakeServer(t)
	stub(f, api.ListEvents, api.Page[api.Event]{Items: []api.Event{{ID: "evt_1", At: serverTime, Kind: "a"}}, Next: "1"})
	code, out, _ := f.run("event list --limit 3")
	if code != 0 || strings.Count(out, "\n") != 3 {
		t.Errorf("unexpected result: exit %d\n%s", code, out)
	}
}

func TestEmptyLists(t *testing.T) {
	f := newFakeServer(t)
	stub(f, api.ListNodes, api.Page[api.Node]{Items: []api.Node{}})
	code, out, errOut := f.run("node list")
	checkOutput(t, "node list", code, out, errOut, 0, "", "no nodes; add one with: beckon token create --name NODE\n")
	code, out, errOut = f.run("node list --status revoked")
	checkOutput(t, "node list --status", code, out, errOut, 0, "", "no matching results\n")
	code, out, errOut = f.run("node list -o json")
	checkOutput(t, "node list -o json", code, out, errOut, 0, lines("{", `  "items": []`, "}"), "")
	code, out, errOut = f.run("node list --limit 0")
	checkOutput(t, "node list --limit 0", code, out, errOut, 2, "", "beckon: --limit must be positive, got 0\n")
}

func TestInvalidResourceNames(t *testing.T) {
	f := newFakeServer(t)
	for _, command := range [][]string{
		{"node", "show"}, {"node", "revoke"}, {"token", "revoke"}, {"app", "remove"}, {"deploy"}, {"command", "cancel"},
	} {
		for _, name := range []string{"", ".", ".."} {
			if code, out, _ := f.runArgs("", append(command, name)...); code != 2 || out != "" {
				t.Errorf("%q %q: exit %d, %s", command, name, code, out)
			}
		}
	}
	if len(f.requests) > 0 {
		t.Errorf("sent %q, want no requests", f.requests)
	}
	if code, _, _ := f.runArgs("", "node", "show", "a/b"); code != 6 || f.requests[0] != "GET /api/v1/nodes/a%2Fb" {
		t.Errorf("unexpected result: exit %d, sent %q", code, f.requests)
	}
}

func TestSendToNodeRejectsBatchFlags(t *testing.T) {
	f := newFakeServer(t)
	for _, flag := range []string{"--max-parallel", "--max-failures", "--late-joiners"} {
		code, out, errOut := f.run("command send --node web-1 --kind diagnostics " + flag + "=1")
		checkOutput(t, flag, code, out, errOut, 2, "",
			"beckon: "+flag+" applies only to batches; use --label instead of --node\n")
	}
}

func TestAuditSinceUsesServerClock(t *testing.T) {
	f := newFakeServer(t)
	stub(f, api.GetStatus, api.Status{})
	stub(f, api.ListAudit, api.Page[api.AuditEntry]{Next: "1"}, api.Page[api.AuditEntry]{})
	f.run("audit list --since 1h")
	const want = "since=2026-11-30T11%3A00%3A00Z"
	if strings.Count(lines(f.requests...), want) != 2 {
		t.Errorf("requests = %q, want two pages with %s", f.requests, want)
	}
}
