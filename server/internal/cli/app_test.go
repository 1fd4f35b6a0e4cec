package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// In the command lines in this file, "~" stands for a space within an argument.

func TestPutApp(t *testing.T) {
	f := newFakeServer(t)
	stub(f, api.PutApp, api.PutAppResponse{App: webApp(), Created: true})
	spec := filepath.Join(t.TempDir(), "spec.json")
	err := os.WriteFile(spec,
		[]byte(`{"image":"x","labels":{"role":"web"},"resources":{"cpu_cores":1}}`+"\n"), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	stub(f, api.ExportApp, api.Errorf(api.NotFound, "app not found"))
	const restart = `"restart":"unless-stopped"`
	for _, c := range []struct{ args, service, rest string }{
		{"--image x", `"image":"x",` + restart, `}`},
		{
			"--image x:1 --node web-1 --command serve~--dir~/srv --env A=1,2 --env B= --env C=a=b " +
				"--port 80 --publish 0.0.0.0:8088 --cpu 0.5 --memory 256m --restart on-failure --min-ready 15s",
			`"image":"x:1","command":["serve","--dir","/srv"],"env":{"A":"1,2","B":"","C":"a=b"},` +
				`"ports":[{"target":80,"published":8088,"host_ip":"0.0.0.0"}],"min_ready_s":15,` +
				`"restart":"on-failure","resources":{"cpu_cores":0.5,"mem_bytes":268435456}`,
			`},"node":"web-1"`,
		},
		{"--image x --arg ~a,~ --env A=~1~", `"image":"x","command":[" a, "],"env":{"A":" 1 "},` + restart, `}`},
		{
			"--image x --arg sh --arg -c --arg echo~hi,~you --label role=web --label zone=a",
			`"image":"x","command":["sh","-c","echo hi, you"],` + restart,
			`},"labels":{"role":"web","zone":"a"}`,
		},
		{
			"--image x --volume data:/data --volume /srv:/www:ro",
			`"image":"x","mounts":[{"type":"volume","source":"data","target":"/data"},` +
				`{"type":"bind","source":"/srv","target":"/www","read_only":true,"create_host_path":true}],` + restart,
			`,"volumes":{"data":{}}}`,
		},
		{"--archive file_1 --command x", `"archive":{"file_id":"file_1"},"command":["x"],` + restart, `}`},
		{"--file " + spec, `"image":"x",` + restart + `,"resources":{"cpu_cores":1}`, `},"labels":{"role":"web"}`},
	} {
		code, out, errOut := f.run("app put web " + c.args)
		checkOutput(t, c.args, code, out, errOut, 0,
			"app web saved: registry.example/web:4 on nodes with role=web\n", "deploy it with: beckon deploy web\n")
		if want := putRequestLine(c.service, c.rest); f.lastRequest() != want {
			t.Errorf("%s:\nsent %s\nwant %s", c.args, f.lastRequest(), want)
		}
	}
	code, _, errOut := f.runArgs(`{"image": "y", "node": "web-1"}`, "app", "put", "web", "--file", "-")
	if code != 0 || f.lastRequest() != putRequestLine(`"image":"y",`+restart, `},"node":"web-1"`) {
		t.Errorf("from stdin: exit %d, sent %s, %s", code, f.lastRequest(), errOut)
	}
}

// putRequestLine returns the request that stores the app web with the given
// service fields. The rest argument is the JSON that follows them: the end of
// the spec and the placement.
func putRequestLine(service, rest string) string {
	return `PUT /api/v1/apps/web {"spec":{"services":{"web":{` + service + `}}` + rest + `}`
}

func TestPutAppPrintsDroppedSettings(t *testing.T) {
	f := newFakeServer(t)
	stub(f, api.ExportApp, api.AppExport{Spec: new(webApp().Spec)})
	stub(f, api.PutApp, api.PutAppResponse{App: webApp()})
	_, out, _ := f.run("app put web --image web:5 --env MODE=slow")
	checkContains(t, out,
		"  ~ services.web.image: registry.example/web:4 -> web:5\n",
		"  ~ services.web.env.MODE\n",
		"  - services.web.env.GREETING\n",
		"  - services.web.ports: 127.0.0.1:auto->8080/tcp\n")
}

func TestPublishPorts(t *testing.T) {
	ports := []api.Port{{Target: 80, Published: 9000}, {Target: 53, Protocol: "udp"}}
	for addresses, want := range map[string]string{
		"":                     "127.0.0.1:auto->80/tcp, 127.0.0.1:auto->53/udp",
		"10.0.0.1:81 [::1]:54": "10.0.0.1:81->80/tcp, [::1]:54->53/udp",
		"54:53/udp":            "0.0.0.0:54->53/udp, 127.0.0.1:auto->80/tcp",
		"81:80 [::]:82:80/tcp": "0.0.0.0:81->80/tcp, [::]:82->80/tcp, 127.0.0.1:auto->53/udp",
		"80":                   "",
		"81:70000":             "",
		"81:80/sctp":           "",
		"host:81:80":           "",
		"10.0.0.1:54/udp":      "",
	} {
		got, err := publishPorts(ports, strings.Split(addresses, " "))
		if formatPorts(got) != want || (err != nil) != (want == "") {
			t.Errorf("publishPorts(%q) = %s, %v; want %q", addresses, formatPorts(got), err, want)
		}
	}
}

func TestPutAppUsageErrors(t *testing.T) {
	f := newFakeServer(t)
	spec := func(text string) string {
		path := filepath.Join(t.TempDir(), "spec.json")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	for line, want := range map[string]string{
		"app put web --node n":                                "specify --image",
		"app put web --image x --volume data":                 `--volume: invalid value "data"`,
		"app put web --image x --volume ./a:/a":               "use a Compose file",
		"app put web --image x --node n --label a=b":          "--node cannot be combined with --label",
		"app put web --image x --node n --env A":              `--env: invalid value "A" (expected KEY=VALUE)`,
		"app put web --image x --node n --env A=1 --env A=2":  "--env: duplicate key A",
		"app put web --image x --node a --node b":             "--node cannot be specified more than once",
		"app put web --image x --node n --memory 256":         `--memory: 256 is below the minimum of 6m`,
		"app put web --image x --node n --memory lots":        `--memory: invalid size "lots"`,
		"app put web --image x --node n --memory -1m":         `--memory: invalid size "-1m"`,
		"app put web --image x --node n --cpu NaN":            "--cpu: invalid value NaN",
		"app put web --image x --node n --cpu -1":             "--cpu: invalid value -1",
		"app put web --image x --node n --min-ready 1500ms":   "--min-ready: 1.5s is not a whole number of seconds",
		"app put web --image x --node n --command echo~'a~b'": "pass each argument with --arg",
		"app put web --image x --node n --command a --arg b":  "--command cannot be combined with --arg",
		"app put web --file x --image y":                      "--file cannot be combined with --image",
		"app put web --file /nowhere/spec.json":               "no such file",

		"app put web --file " + spec(`{"image":"x","nod":"n"}`):          `"nod"`,
		"app put web --file " + spec(`{"image":"x","image":"y"}`):        "duplicate",
		"app put web --file " + spec(`{"image":"x","IMAGE":"y"}`):        `"IMAGE"`,
		"app put web --file " + spec(`{"image":"x"} {}`):                 "JSON syntax at byte 14",
		"app put web --file " + spec(`{"typo": 1}`):                      `: unknown field "typo"`,
		"app put web --file " + spec(`{"env": {"A": null}}`):             `"env.A" must not be null`,
		"app put web --file " + spec(`{"image":`):                        "invalid app definition",
		"app put web --file " + spec(strings.Repeat(" ", api.MaxBody+1)): "request size limit of 1 MiB",

		"app put web --image x --port 80.5": `--port: invalid port "80.5"`,
		"app put --image x --node n":        "app put: missing argument APP",
		"app put a b --image x":             `unexpected argument "b"`,
		"app restart web --timeout 0s":      "--timeout must be positive, got 0s",
	} {
		code, out, errOut := f.run(line)
		if code != 2 || out != "" || !strings.Contains(errOut, want) {
			t.Errorf("%s: exit %d, stdout %q, stderr %q, want %q", line, code, out, errOut, want)
		}
	}
	if len(f.requests) > 0 {
		t.Errorf("sent %q, want no requests", f.requests)
	}
}

func TestDeploymentsOnOfflineNodes(t *testing.T) {
	offline := func(state api.DeploymentState) api.Deployment {
		d := deployment(idDep2, "web-2", state, "")
		d.NodeOfflineSince = ago(time.Hour)
		return d
	}
	f := newFakeServer(t)
	for state, want := range map[api.DeploymentState]string{
		api.DeploymentRunning:  " running (node offline) ",
		api.DeploymentStarting: " starting (node offline) ",
		api.DeploymentFailed:   " failed  ", // a final state, so no "(node offline)" suffix
	} {
		f := newFakeServer(t)
		stub(f, api.ListDeployments, deploymentPage(offline(state)))
		_, out, _ := f.run("deployment list")
		checkContains(t, out, want)
	}
	stub(f, api.GetDeployment, offline(api.DeploymentRunning))
	_, out, _ := f.run("deployment show " + idDep2)
	checkContains(t, out, "offline since:", "(1h ago)", "running (healthy) (node offline)")

	// A summary of many nodes lists the offline one as a problem.
	all := []api.Deployment{offline(api.DeploymentRunning)}
	for i := range maxDetailedNodes {
		all = append(all, deployment(fmt.Sprint("dep_", i), fmt.Sprint("store-", i), api.DeploymentRunning, ""))
	}
	stub(f, api.GetApp, webApp())
	stub(f, api.GetRollout, api.Errorf(api.NotFound, "no rollout"))
	stub(f, api.ListDeployments, deploymentPage(all...))
	_, out, _ = f.run("app show web")
	checkContains(t, out, "1 running (healthy) (node offline)", "\nweb-2 ")
}

func TestShowApp(t *testing.T) {
	f := newFakeServer(t)
	stub(f, api.ListApps, api.Page[api.App]{Items: []api.App{webApp()}})
	stub(f, api.GetRollout, api.Errorf(api.NotFound, "no rollout"))
	stub(f, api.GetApp, webApp())
	oldFailure := deployment("dep_old", "web-1", api.DeploymentFailed, "")
	oldFailure.Revision--
	stub(f, api.ListDeployments,
		deploymentPage(deployment(idDep2, "web-2", api.DeploymentWaiting, "")),
		deploymentPage(deployment(idDep1, "web-1", api.DeploymentRunning, "")),
		deploymentPage(oldFailure), deploymentPage())
	code, out, errOut := f.run("app list")
	checkOutput(t, "app list", code, out, errOut, 0, lines(
		"APP  STATUS    READY  REVISION  PLACEMENT            UPDATED    MESSAGE",
		"web  degraded  1/2    4         nodes with role=web  1h30m ago  web-2 is offline",
	), "")
	details := lines(
		"name:       web",
		"id:         "+idApp,
		"status:     degraded, 1/2 ready on 2 nodes",
		"placement:  nodes with role=web",
		"revision:   4",
		"created:    2026-11-27 12:00:00 UTC (3d ago)",
		"updated:    2026-11-30 10:30:00 UTC (1h30m ago)",
		"message:    web-2 is offline",
		"",
		"SERVICE  SOURCE                  REPLICAS  PORTS                     LIMITS",
		"web      registry.example/web:4  1         127.0.0.1:auto->8080/tcp  0.5 CPU, 256 MiB",
	)
	code, out, errOut = f.run("app show web")
	checkOutput(t, "app show", code, out, errOut, 0, details+lines("",
		"NODE   REVISION  SERVICE  STATUS             PORTS",
		"web-1  4         web      running (healthy)  127.0.0.1:34567->8080/tcp",
		"web-2  4         -        waiting            -",
	), "")
	code, out, errOut = f.run("app show web")
	checkOutput(t, "app show", code, out, errOut, 0, details, "no node has the app; see: beckon app placement web\n")
}

func TestAppRestartStopRemove(t *testing.T) {
	testenv.SkipIfShort(t)
	f := newFakeServer(t)
	queued := api.AppCommands{
		Items: []api.CommandStatus{
			restartCommand(idCmd1, "web-1", api.Succeeded), restartCommand(idCmd2, "web-2", api.Queued),
		},
	}
	stub(f, api.RestartApp, queued)
	stub(f, api.GetApp, webApp())
	stub(f, api.ListVolumes, volumePage("web-1", "web-2"))
	stub(f, api.StopApp, api.AppCommands{})
	stub(f, api.DeleteApp, api.AppCommands{Items: []api.CommandStatus{restartCommand(idCmd1, "web-1", api.Succeeded)}})
	stub(f, api.GetCommand,
		restartCommand(idCmd2, "web-2", api.Queued),
		restartCommand(idCmd2, "web-2", api.Failed),
		restartCommand(idCmd2, "web-2", api.Succeeded),
		restartCommand(idCmd2, "web-2", api.Queued))
	header := "COMMAND                                   NODE   KIND     STATE      CREATED  DETAIL"
	firstRow := idCmd1 + "  web-1  restart  succeeded  20s ago  -"
	queuedRow := idCmd2 + "  web-2  restart  queued     20s ago  waiting on web-2, offline since 11:57"

	code, out, errOut := f.run("app restart web")
	checkOutput(t, "fails", code, out, errOut, 1, lines(header, firstRow,
		idCmd2+"  web-2  restart  failed     20s ago  the instance exited with code 3 …"), lines(
		"web-2: restart queued: waiting on web-2, offline since 11:57",
		"web-2: restart failed: the instance exited with code 3",
		"    log line one",
		"    log line two",
		"beckon: restart of web did not succeed on web-2 (failed)"))
	code, out, errOut = f.run("app restart web")
	checkOutput(t, "succeeds", code, out, errOut, 0,
		lines(header, firstRow, idCmd2+"  web-2  restart  succeeded  20s ago  -"), lines(
			"web-2: restart queued: waiting on web-2, offline since 11:57",
			"web-2: restart succeeded"))
	code, out, errOut = f.run("app restart web --timeout 300ms")
	checkOutput(t, "times out", code, out, errOut, 8, lines(header, firstRow, queuedRow), lines(
		"web-2: restart queued: waiting on web-2, offline since 11:57",
		"beckon: timed out after 300ms waiting for restart of web on web-2 (queued)",
		"hint: the operation continues in the background; check with: beckon command list --app web"))
	code, out, errOut = f.run("app restart web --detach")
	checkOutput(t, "detached", code, out, errOut, 0, lines(header, firstRow, queuedRow), "")
	code, out, errOut = f.run("app stop web a b --node web-1")
	checkContains(t, f.lastRequest(), `/stop {"services":["a","b"],"node":"web-1"}`)
	checkOutput(t, "stop", code, out, errOut, 0,
		"stop of web: nothing to do: no instances on active nodes (revoked nodes cannot be managed)\n", "")
	code, out, errOut = f.run("app remove web")
	checkOutput(t, "remove", code, out, errOut, 0, lines(header, firstRow),
		lines("kept 1 volume: data", "to delete the data, run: beckon volume remove web VOLUME"))
	if got := strings.Join(f.preferHeaders, " "); strings.Count(got, "wait=3") != 4 {
		t.Errorf("Prefer headers = %q, want wait=3 four times", got)
	}
}

func TestSendCommand(t *testing.T) {
	testenv.SkipIfShort(t)
	f := newFakeServer(t)
	payload := filepath.Join(t.TempDir(), "payload.json")
	if err := os.WriteFile(payload, []byte("{\"app\": \"web\"}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	stub(f, api.SendCommand, api.SendCommandResponse{CommandStatus: restartCommand(idCmd2, "web-2", api.Queued)})
	stub(f, api.GetCommand, restartCommand(idCmd2, "web-2", api.Failed), restartCommand(idCmd2, "web-2", api.Queued))
	line := "command send --node web-2 --kind restart --payload "
	for args, want := range map[string]string{
		`{"app":"web"}`:                 `{"node":"web-2","kind":"restart","payload":{"app":"web"}}`,
		"@" + payload + " --expires 1h": `{"node":"web-2","kind":"restart","payload":{"app":"web"},"expires_in_s":3600}`,
	} {
		f.requests = nil
		code, out, errOut := f.run(line + args)
		if code != 0 || errOut != "" || !strings.Contains(out, "state:         queued\n") ||
			f.requests[0] != "POST /api/v1/commands "+want {
			t.Errorf("%s: exit %d, sent %s\n%s%s", args, code, f.requests, out, errOut)
		}
	}
	code, out, errOut := f.run(line + "{} --wait 30s")
	if code != 1 || !strings.Contains(out, "state:         failed\n") ||
		!strings.HasSuffix(errOut, "beckon: command "+idCmd2+" did not succeed on web-2 (failed)\n") {
		t.Errorf("failed: exit %d\n%s%s", code, out, errOut)
	}
	code, _, errOut = f.run(line + "{} --wait 300ms")
	want := "timed out after 300ms waiting for command " + idCmd2 + " on web-2 (queued)\n"
	if code != 8 || !strings.Contains(errOut, want) {
		t.Errorf("timed out: exit %d\n%s", code, errOut)
	}
	for _, args := range []string{"{", "@/nowhere", "{}~{}", "{} --wait -1s", "{} --expires 10ms"} {
		if code, out, _ := f.run(line + args); code != 2 || out != "" {
			t.Errorf("%s: exit %d, want 2 and no output", args, code)
		}
	}
}

func TestFormatDuration(t *testing.T) {
	for d, want := range map[time.Duration]string{
		time.Second:                     "1s",
		59 * time.Second:                "59s",
		time.Minute:                     "1m",
		59*time.Minute + 59*time.Second: "59m",
		time.Hour:                       "1h",
		90 * time.Minute:                "1h30m",
		11*time.Hour + 30*time.Minute:   "11h",
		47 * time.Hour:                  "47h",
		48 * time.Hour:                  "2d",
		9000 * time.Hour:                "375d",
		7304 * 24 * time.Hour:           "20y",
	} {
		if got := formatDuration(d); got != want {
			t.Errorf("formatDuration(%v) = %s, want %s", d, got, want)
		}
	}
}

func TestFormatArgs(t *testing.T) {
	got := cell(formatArgs([]string{"sh", "-c", "echo hi", "", "a  b"}))
	if want := `sh -c "echo hi" "" "a \x20b"`; got != want {
		t.Errorf("formatArgs() = %s, want %s", got, want)
	}
}

func TestProjectMistakesAreReportedLocally(t *testing.T) {
	f := newFakeServer(t)
	t.Chdir(writeTree(t, map[string]string{
		"compose.yaml": `services: {a: {image: a, volumes: ["./l:/d:ro"]}}`, "l/x": "->/etc/passwd",
	}))
	for line, want := range map[string]string{
		"app validate":          "add it to .beckonignore",
		"deploy --dry-run":      "symbolic link x points to /etc/passwd",
		"deploy compose.yaml":   "write: -f compose.yaml",
		"app diff compose.yaml": "write: -f compose.yaml",
	} {
		if code, _, stderr := f.run(line); code == 0 || !strings.Contains(stderr, want) || len(f.requests) > 0 {
			t.Errorf("%s: exit %d, stderr %q, requests %q; want a local error with %q",
				line, code, stderr, f.requests, want)
		}
	}
}

func TestFailedRevisionIsNotShownAsDeployed(t *testing.T) {
	f := newFakeServer(t)
	app := api.App{Name: "web", Revision: 8, Status: api.AppStatus{FallbackRevision: 7}}
	stub(f, api.GetApp, app)
	stub(f, api.ListApps, api.Page[api.App]{Items: []api.App{app}})
	stub(f, api.ExportApp, api.AppExport{})
	_, stdout, _ := f.run("app list")
	checkContains(t, stdout, "7 (8 failed)")
	_, _, stderr := f.run("app export web")
	checkContains(t, stderr, "revision 8 failed", "--revision 7")
}

func TestEnvChangeOfStoppedApp(t *testing.T) {
	f := newFakeServer(t)
	stub(f, api.UpdateAppEnv, deployResponse(api.Deployment{Node: "web-1", State: api.DeploymentStopped}))
	const want = "is deployed, but no service is running on web-1"
	if code, _, stderr := f.run("app env set web A=1"); code != 0 || !strings.Contains(stderr, want) {
		t.Errorf("exit %d, stderr %q; want success with %q", code, stderr, want)
	}
}
