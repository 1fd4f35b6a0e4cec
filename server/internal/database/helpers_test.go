package database_test

import (
	"context"
	"encoding/json"
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/controller"
	"github.com/beckon-fleet/beckon/server/internal/dbrecord"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/fleetpause"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// fixture is a server whose node "db-1" runs the database "orders", which the app
// "shop" may link to.
type fixture struct {
	*servertest.Agent
	t             *testing.T
	ctx           context.Context // authenticated as an admin
	id            string          // database ID
	provisionedBy string          // ID of the last db.provision command
	password      string
}

var orders = api.DatabaseActionRequest{Database: "orders"}

// forEachBackend runs test with a new fixture on each of the server's database backends.
func forEachBackend(t *testing.T, test func(*testing.T, *fixture)) {
	servertest.EachDB(t, func(t *testing.T, fleet *servertest.Fleet) {
		f := &fixture{Agent: fleet.JoinDatabaseNode(t, "db-1"), t: t, ctx: servertest.Admin(t)}
		op := try(f.QueueDatabase(t, api.CreateDatabaseRequest{Name: "orders", AllowedApps: []string{"shop"}})).must(t)
		f.id = op.Subject.DatabaseID
		f.provision(op.CommandID)
		f.advanceClock(time.Minute)
		test(t, f)
	})
}

// outcome holds the results of a call, so that it can be checked in one line.
type outcome[T any] struct {
	value T
	err   error
}

func try[T any](value T, err error) outcome[T] { return outcome[T]{value, err} }

func (o outcome[T]) must(t *testing.T) T {
	t.Helper()
	if o.err != nil {
		t.Fatal(o.err)
	}
	return o.value
}

func (o outcome[T]) wantError(t *testing.T, code api.Code, text string) {
	t.Helper()
	if !errors.Is(o.err, code) || !strings.Contains(o.err.Error(), text) {
		t.Errorf("error = %v, want %s containing %q", o.err, code, text)
	}
}

func equal[T any](t *testing.T, name string, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%s = %+v, want %+v", name, got, want)
	}
}

// contains checks that the JSON form of got contains want.
func contains(t *testing.T, name string, got any, want string) {
	t.Helper()
	if encoded := try(json.Marshal(got)).must(t); !strings.Contains(string(encoded), want) {
		t.Errorf("%s = %s, want it to contain %q", name, encoded, want)
	}
}

var (
	succeeded = api.Result{Status: api.OutcomeSucceeded}
	failed    = api.Result{Status: api.OutcomeFailed, Error: "disk is full"}
)

func (f *fixture) check(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

// advanceClock advances the clock by d and leaves the node online.
func (f *fixture) advanceClock(d time.Duration) {
	f.Clock.Advance(d)
	f.OfferDatabases(f.t)
	f.FlushAndSweep(f.t)
}

func (f *fixture) get() api.Database { f.t.Helper(); return f.Database(f.t, "orders") }

// provision runs a db.provision command successfully and records its password.
func (f *fixture) provision(commandID string) {
	f.t.Helper()
	f.password, f.provisionedBy = f.AckSecrets(f.t, commandID).Databases[0].Password, commandID
	try(f.Result(f.t, commandID, succeeded)).must(f.t)
}

// finish reports the result of an operation's command and returns the operation.
func (f *fixture) finish(started outcome[api.OperationResponse], result api.Result) api.Operation {
	f.t.Helper()
	op := started.must(f.t)
	f.Run(f.t, op.CommandID, result)
	return f.Operation(f.t, op.ID)
}

func (f *fixture) start() outcome[api.OperationResponse] {
	return try(f.Databases.Start(f.ctx, orders))
}

func (f *fixture) stop() outcome[api.OperationResponse] { return try(f.Databases.Stop(f.ctx, orders)) }

func (f *fixture) remove(skipBackup bool) outcome[api.OperationResponse] {
	return try(f.Databases.Delete(f.ctx, api.DeleteDatabaseRequest{
		DatabaseActionRequest: orders, SkipBackup: skipBackup,
	}))
}

func (f *fixture) rotate() outcome[api.OperationResponse] {
	return try(f.Databases.RotatePassword(f.ctx, api.RotatePasswordRequest{DatabaseActionRequest: orders}))
}

func (f *fixture) allow(ctx context.Context, apps ...string) outcome[api.OperationResponse] {
	return try(f.Databases.Update(ctx, api.UpdateDatabaseRequest{
		DatabaseActionRequest: orders, AllowedApps: append([]string{}, apps...),
	}))
}

func (f *fixture) status(state api.DatabaseState) api.DatabaseStatus {
	return api.DatabaseStatus{DatabaseID: f.id, State: state, ProvisionedBy: f.provisionedBy}
}

func (f *fixture) report(statuses ...api.DatabaseStatus) {
	f.t.Helper()
	f.check(f.ReportDatabases(f.t, api.DatabaseReport{Databases: statuses}))
}

// reconcile runs the background loops once and checks the kinds of the commands
// that are then waiting for a node. It returns those commands.
func (f *fixture) reconcile(wantKinds ...string) []api.CommandStatus {
	f.t.Helper()
	f.check(errors.Join(f.Controller.Reconcile(f.ctx), f.Databases.Reconcile(f.ctx)))
	var kinds []string
	var queued []api.CommandStatus
	for _, c := range try(f.Commands.List(f.ctx, api.ListCommandsRequest{})).must(f.t).Items {
		if !c.State.Terminal() {
			kinds, queued = append(kinds, c.Kind), append(queued, f.CommandStatus(f.t, c.ID))
		}
	}
	if !reflect.DeepEqual(kinds, wantKinds) {
		f.t.Fatalf("unfinished commands = %v, want %v", kinds, wantKinds)
	}
	return queued
}

func linkedApp(databases ...string) api.AppDefinition {
	return api.AppDefinition{SingleService: api.SingleService{Image: "shop:1", Databases: databases}}
}

func (f *fixture) deploy(app string, def api.AppDefinition) outcome[api.DeployAppResponse] {
	return try(f.Apps.Deploy(f.ctx, api.DeployAppRequest{App: app, AppDefinition: def}))
}

// runDeploy runs a deploy command successfully and returns its database credentials.
func (f *fixture) runDeploy(commandID string, state api.InstanceState) []api.DatabaseCredential {
	f.t.Helper()
	secrets := f.AckSecrets(f.t, commandID)
	result := api.DeployResult{Instances: []api.Instance{{Service: "shop", Replica: 1, State: state}}}
	try(f.Result(f.t, commandID, servertest.Succeeded(f.t, result))).must(f.t)
	return secrets.Databases
}

// deployShop deploys an app that links to the given databases.
func (f *fixture) deployShop(databases ...string) api.Deployment {
	f.t.Helper()
	d := f.deploy("shop", linkedApp(databases...)).must(f.t).Items[0]
	f.runDeploy(d.CommandID, api.InstanceRunning)
	f.reconcile()
	return d
}

// restoreServer marks the current state as restored from a backup.
func (f *fixture) restoreServer() {
	f.advanceClock(time.Minute)
	f.check(f.Store.Update(f.ctx, func(tx *store.Tx) error {
		_, err := event.BeginTimeline(tx, tx.Now)
		return errors.Join(err, fleetpause.Set(tx), controller.PauseAfterRestore(tx))
	}))
	f.advanceClock(time.Minute)
}

// unrecordedID returns a database ID that the server accepts as one that it issued but
// has no record of, as after the server is restored from an earlier backup.
func (f *fixture) unrecordedID(name string) (id string) {
	f.check(f.Store.View(f.ctx, func(tx *store.Tx) (err error) {
		id, err = dbrecord.NewID(tx, f.Config.Vault, name)
		return err
	}))
	return id
}

func (f *fixture) resumeFleet() {
	try(f.Controller.ResumeFleet(f.ctx, api.ResumeFleetRequest{})).must(f.t)
}

func (f *fixture) revoke() {
	try(f.Enroll.Revoke(f.ctx, api.RevokeNodeRequest{Node: f.ID})).must(f.t)
}
