package servertest

import (
	"encoding/json"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

// JoinDatabaseNode creates an active node that is online and offers managed
// databases.
func (f *Fleet) JoinDatabaseNode(t testing.TB, name string) *Agent {
	t.Helper()
	a := f.Join(t, name)
	a.OfferDatabases(t)
	return a
}

// OfferDatabases sends a heartbeat with the features that databases need. Call it
// again after advancing the clock, because health reports expire.
func (a *Agent) OfferDatabases(t testing.TB) {
	t.Helper()
	a.Heartbeat(t, api.HeartbeatRequest{Health: &api.Health{Features: []string{
		api.FeatureNetworkIsolation, api.FeatureTenantIsolation, api.FeatureManagedDatabases,
	}}})
}

// QueueDatabase requests an empty database, without provisioning it.
func (f *Fleet) QueueDatabase(t testing.TB, req api.CreateDatabaseRequest) (api.Operation, error) {
	t.Helper()
	res, err := f.Backups.CreateDatabase(Admin(t), req)
	return res.Operation, err
}

// CreateDatabase creates a running database on the node.
func (a *Agent) CreateDatabase(t testing.TB, name string, allowedApps ...string) api.Database {
	t.Helper()
	op, err := a.QueueDatabase(t, api.CreateDatabaseRequest{Name: name, Node: a.ID, AllowedApps: allowedApps})
	if err != nil {
		t.Fatal(err)
	}
	a.Run(t, op.CommandID, Succeeded(t, api.DatabaseStatus{
		DatabaseID: op.Subject.DatabaseID, State: api.DatabaseRunning, ProvisionedBy: op.CommandID,
	}))
	return a.Database(t, name)
}

// Succeeded returns a successful result with the given output.
func Succeeded(t testing.TB, output any) api.Result {
	t.Helper()
	encoded, err := json.Marshal(output)
	if err != nil {
		t.Fatal(err)
	}
	return api.Result{Status: api.OutcomeSucceeded, Output: encoded}
}

// Database returns the database with the given ID or name.
func (f *Fleet) Database(t testing.TB, ref string) api.Database {
	t.Helper()
	d, err := f.Databases.Get(t.Context(), api.DatabaseRequest{Database: ref})
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// Operation returns the current state of an operation.
func (f *Fleet) Operation(t testing.TB, id string) api.Operation {
	t.Helper()
	op, err := f.Operations.Get(t.Context(), api.OperationRequest{ID: id})
	if err != nil {
		t.Fatal(err)
	}
	return op
}

// ReportDatabases posts a database report.
func (a *Agent) ReportDatabases(t testing.TB, report api.DatabaseReport) error {
	t.Helper()
	if err := report.Validate(); err != nil {
		return err
	}
	_, err := a.Databases.Report(a.Context(t.Context()), report)
	return err
}
