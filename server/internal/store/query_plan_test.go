package store_test

import (
	"encoding/json"
	"errors"
	"regexp"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

var (
	// tableAccess matches a step of a query plan that reads a table.
	tableAccess = regexp.MustCompile(`^(SCAN|SEARCH) `)
	// boundedAccess matches a step that reads the same number of rows however many
	// nodes there are: it looks up one object or one node's rows, or its table does not
	// grow with the number of nodes.
	boundedAccess = regexp.MustCompile(`\b(id|rowid|name|hash|node_id|command_id|deployment_id)=\?` +
		`|^\w+ (CONSTANT|newest|apps|revisions|registry_logins|timelines)\b` +
		`|batches_running_idx|node_mesh_gateway_idx|rollouts_version_id_idx|secret_values|secret_retained_values`)
	// firstRows matches a statement that stops after the first rows of an index range.
	firstRows = regexp.MustCompile(`(LIMIT 1|LIMIT \$\d|NOT EXISTS \([^()]*\))$`)
)

// Every node makes these requests during a fleet-wide operation, so a statement
// that reads other nodes' rows would make the operation quadratic.
func TestAgentRequestsDoNotScanTheFleet(t *testing.T) {
	t.Parallel()
	f, ctx := servertest.New(t, servertest.SQLite(t)), servertest.Admin(t)
	check := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	labels := api.Labels{"role": "web"}
	hello := api.HeartbeatRequest{Hello: &api.Hello{Capabilities: api.Capabilities()}}
	var agents []*servertest.Agent
	for _, name := range []string{"a", "b"} {
		a := f.JoinWith(t, api.CreateJoinTokenRequest{Name: name, Labels: labels}, api.JoinRequest{})
		a.Heartbeat(t, hello)
		a.PutIngress(t, api.IngressSettings{Enabled: true})
		a.PutMesh(t, api.MeshSettings{Enabled: true})
		agents = append(agents, a)
	}
	f.FlushAndSweep(t)

	// run completes each node's command. It ignores the statements of the last node,
	// whose result finishes the operation. That step runs only once, so it is allowed to
	// read every node's rows.
	statements := map[string]bool{}
	run := func() {
		t.Helper()
		for i, a := range agents {
			f.Store.TakeStatements(t)
			runNextCommand(t, a, hello)
			for _, statement := range f.Store.TakeStatements(t) {
				if i == 0 {
					statements[statement] = true
				}
			}
		}
	}
	check(f.Secrets.Set(ctx, api.SetSecretRequest{Secret: "db", Values: map[string]string{"PW": "1"}}))
	var deployed api.DeployAppResponse
	for _, host := range []string{"a.test", "b.test"} {
		def := servertest.RoutedApp("", api.Route{Host: host})
		service := def.Spec.Services["web"]
		service.Secrets, service.PullPolicy = []string{"db"}, ""
		def.Spec.Services["web"] = service
		def.Labels, def.Rollout = labels, api.RolloutPolicy{Canary: new(0), MaxParallel: "100%"}
		var err error
		deployed, err = f.Apps.Deploy(ctx, api.DeployAppRequest{App: "web", AppDefinition: def})
		check(nil, err)
		run()
	}
	check(f.Commands.CreateBatch(ctx, api.CreateBatchRequest{
		Labels: labels, Kind: "restart", MaxParallel: 1,
		Payload: json.RawMessage(`{"app": "web", "app_id": "` + deployed.Items[0].AppID + `"}`),
	}))
	run()
	check(f.Apps.Delete(ctx, api.DeleteAppRequest{App: "web"}))
	run()

	if len(statements) < 30 {
		t.Fatalf("recorded %d statements, want at least 30", len(statements))
	}
	for statement := range statements {
		plan := queryPlan(t, f.Store, statement)
		stopsEarly := firstRows.MatchString(statement) && !strings.Contains(plan, "TEMP B-TREE")
		for step := range strings.Lines(plan) {
			if strings.Contains(step, "-ROW VALUES CLAUSE") {
				continue // the parameters of an INSERT, not a table
			}
			if tableAccess.MatchString(step) && !boundedAccess.MatchString(step) &&
				(!stopsEarly || strings.HasPrefix(step, "SCAN")) {
				t.Errorf("unbounded step %q in the plan of: %s", step, statement)
			}
		}
	}
}

// runNextCommand makes all the requests of an agent that runs one command.
func runNextCommand(t *testing.T, a *servertest.Agent, hello api.HeartbeatRequest) {
	t.Helper()
	var item api.CommandItem
	var c api.Command
	if err := json.Unmarshal(a.Fetch(t).Commands[0], &item); err != nil {
		t.Fatal(err)
	}
	a.OpenEnvelope(t, seal.TagCommand, item.Envelope, &c)
	a.Run(t, c.ID, api.Result{Status: api.OutcomeSucceeded, Output: json.RawMessage(
		`{"instances": [{"service": "web", "replica": 1, "id": "c1", "runtime": "docker", "state": "running"}]}`)})
	report := api.Report{
		AsOf:    new(a.Clock.Now()),
		Volumes: []api.VolumeStatus{{App: "web", Key: "data"}},
		Events:  []api.EventReport{{Kind: "test"}},
	}
	for _, id := range a.Heartbeat(t, hello).ActiveDeployments {
		report.Deployments = append(report.Deployments,
			api.DeploymentReport{DeploymentID: id, State: api.DeploymentDegraded},
			api.DeploymentReport{DeploymentID: id, State: api.DeploymentRunning})
	}
	_, err := a.Apps.Report(a.Context(t.Context()), report)
	_, fetchErr := a.Ingress.Fetch(a.Context(t.Context()), api.DocumentRequest{})
	a.ReportIngress(t, api.IngressReport{Settings: api.IngressSettings{Enabled: true}})
	a.ReportMesh(t, nil)
	if err := errors.Join(err, fetchErr, a.Authorize(t, a.ID)); err != nil {
		t.Fatal(err)
	}
}

// queryPlan returns SQLite's plan for a statement, one step per line.
func queryPlan(t *testing.T, st *store.Store, statement string) string {
	t.Helper()
	var steps []string
	err := st.Update(t.Context(), func(tx *store.Tx) error {
		rows, err := tx.Query(`EXPLAIN QUERY PLAN `+statement, make([]any, strings.Count(statement, "$"))...)
		if err != nil {
			return err
		}
		steps, err = store.Collect(rows, func(row store.Scanner) (detail string, err error) {
			err = row.Scan(new(int), new(int), new(int), &detail)
			return detail, err
		})
		return err
	})
	if err != nil {
		t.Fatalf("explain %s: %v", statement, err)
	}
	return strings.Join(steps, "\n")
}
