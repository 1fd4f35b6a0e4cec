// Package desired defines and stores the desired state of the apps on a node.
package desired

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
)

// App is the desired state of one app. It holds everything needed to finish an
// interrupted operation without the server.
type App struct {
	// Current is the last revision that was deployed successfully.
	Current *Revision `json:"current,omitempty"`
	// Pending is the revision being deployed.
	Pending *Revision `json:"pending,omitempty"`
	// Failure is set if the most recent deploy failed.
	Failure *Failure `json:"failure,omitempty"`
	// NeedsCleanup is set from the start of a deploy until only Current remains.
	NeedsCleanup bool `json:"needs_cleanup,omitempty"`
	// Removing is set while the app is being removed.
	Removing bool `json:"removing,omitempty"`
	// Runtimes lists the runtimes that may have instances of the app.
	Runtimes []api.Runtime `json:"runtimes,omitempty"`
	// Inherited is keyed by the IDs of the unmanaged instances (see [App.Managed]) that
	// a deploy is taking over. The value is true if the instance was running, and so
	// must be started again if the deploy fails.
	Inherited map[string]bool `json:"inherited,omitempty"`
	// LastCommandID identifies the last start or restart that was applied.
	LastCommandID string `json:"last_command_id,omitempty"`
	// Aliases map the service ports that routes used before their last change to the
	// ports that they use now. A mesh gateway keeps sending requests to the old ports
	// until the server has sent it the new routes.
	Aliases []Alias `json:"aliases,omitempty"`
}

// An Alias forwards requests from a port that is no longer routed to its replacement.
type Alias struct {
	From ServicePort `json:"from"`
	To   ServicePort `json:"to"`
}

// ServicePort identifies a port of a service.
type ServicePort struct {
	Service string `json:"service"`
	Port    int    `json:"port"`
}

// Revision is a deployment with all node-specific values resolved.
type Revision struct {
	CommandID     string                   `json:"command_id"`
	DeploymentID  string                   `json:"deployment_id"`
	AppID         string                   `json:"app_id"`
	Number        int64                    `json:"number"`
	Spec          api.AppSpec              `json:"spec"`
	Secrets       api.CommandSecrets       `json:"secrets"`
	Images        map[string]api.NodeImage `json:"images,omitempty"` // by service
	FileConflicts api.ConflictPolicy       `json:"file_conflicts,omitempty"`
	Warnings      []string                 `json:"warnings,omitempty"`
	Slots         []Slot                   `json:"slots"` // in dependency order
	// LongRunning names the services that were long-running in the previous
	// revision. Unless they are now jobs, exiting at startup is a failure.
	LongRunning []string `json:"long_running,omitempty"`
	// Volumes holds the keys of the volumes that were in use after the deploy.
	Volumes []string `json:"volumes,omitempty"`
	// AwaitingRestore holds the keys of the volumes that a restore has created but
	// not yet written to. They are treated as missing, so no replica mounts them.
	AwaitingRestore []string `json:"awaiting_restore,omitempty"`
}

// A Slot is the desired state of one replica of a service, like a task slot in Docker Swarm.
type Slot struct {
	Service    string     `json:"service"`
	Replica    int        `json:"replica"`
	ConfigHash string     `json:"config_hash"`
	Ports      []api.Port `json:"ports,omitempty"`

	Stopped   bool `json:"stopped,omitempty"`   // an operator stopped it
	Completed bool `json:"completed,omitempty"` // exited successfully
	Crashed   bool `json:"crashed,omitempty"`   // exited with an error and is not restarted
	WasReady  bool `json:"was_ready,omitempty"` // became ready after the agent last started it

	// ObsoleteRun requests a start or restart: the request is pending for as long as
	// the instance's [RunID] equals this value. Starting the instance changes its run
	// ID, so the request is fulfilled exactly once, no matter when the agent crashes.
	ObsoleteRun string `json:"obsolete_run,omitempty"`
	// BootID is the runtime's boot ID from when the instance last ran.
	BootID string `json:"boot_id,omitempty"`
	// OwnerIDs holds the IDs of the containers whose network, PID or IPC namespace
	// this instance shares, by service name.
	OwnerIDs map[string]string `json:"owner_ids,omitempty"`
}

// Failure describes a failed deploy. Its text contains no secrets.
type Failure struct {
	CommandID    string   `json:"command_id"`
	DeploymentID string   `json:"deployment_id"`
	Message      string   `json:"message"`
	Logs         []string `json:"logs,omitempty"`
	// Disrupted is true if the deploy stopped an instance of the previous revision.
	Disrupted bool `json:"disrupted,omitempty"`
}

// Target returns the revision that should run, or nil if there is none.
func (a App) Target() *Revision { return cmp.Or(a.Pending, a.Current) }

// Managed reports whether the agent has desired state for the app.
// The instances of an unmanaged app are changed only by commands.
func (a App) Managed() bool { return a.Target() != nil || a.NeedsCleanup || a.Removing }

// Revisions returns the current and pending revisions, omitting nil ones.
func (a App) Revisions() []*Revision {
	return slices.DeleteFunc([]*Revision{a.Current, a.Pending}, func(r *Revision) bool { return r == nil })
}

// Clone returns a copy in which the fields of the app, its revisions and their
// slots can be assigned. Other maps and slices are shared.
func (a App) Clone() App {
	a.Current, a.Pending = a.Current.clone(), a.Pending.clone()
	return a
}

func (r *Revision) clone() *Revision {
	if r == nil {
		return nil
	}
	c := *r
	c.Slots = slices.Clone(r.Slots)
	return &c
}

// UpdateSlot calls fn with an instance's slot in each revision that has one.
func (a App) UpdateSlot(id workload.Identity, fn func(*Slot)) {
	for _, r := range a.Revisions() {
		if slot := r.Slot(id); slot != nil {
			fn(slot)
		}
	}
}

// Slot returns the slot that an instance belongs to, or nil. The revision may be
// nil.
func (r *Revision) Slot(id workload.Identity) *Slot {
	if r != nil {
		for i := range r.Slots {
			if r.Slots[i].Matches(id) {
				return &r.Slots[i]
			}
		}
	}
	return nil
}

// Env returns a service's environment, including its secret sets and database
// credentials. It fails if one of those is missing.
func (r *Revision) Env(service string) (map[string]string, error) {
	env := map[string]string{}
	maps.Copy(env, r.Spec.Services[service].Env)
	for _, name := range r.Spec.Services[service].Secrets {
		i := slices.IndexFunc(r.Secrets.Sets, func(s api.SecretSet) bool { return s.Name == name })
		if i < 0 {
			return nil, fmt.Errorf("server did not send the required secret set %s; deploy the app again", name)
		}
		maps.Copy(env, r.Secrets.Sets[i].Values)
	}
	linked, err := r.databases(service)
	maps.Copy(env, databaseEnv(linked))
	return env, err
}

// SecretValues returns the values that must be masked in messages and logs.
func (r *Revision) SecretValues() (values []string) {
	for _, set := range r.Secrets.Sets {
		values = slices.AppendSeq(values, maps.Values(set.Values))
	}
	for _, file := range r.Spec.SecretFiles {
		values = append(values, string(file.Content))
	}
	for _, login := range r.Secrets.Registries {
		values = append(values, login.Password)
	}
	for _, database := range r.Secrets.Databases {
		values = append(values, database.Password, database.URL())
	}
	return values
}

// Name returns SERVICE.REPLICA.
func (s Slot) Name() string { return fmt.Sprintf("%s.%d", s.Service, s.Replica) }

// Identity returns the fields that an instance must have to belong to the slot.
func (s Slot) Identity() workload.Identity {
	return workload.Identity{Service: s.Service, Replica: s.Replica, ConfigHash: s.ConfigHash}
}

// Matches reports whether an instance of the app belongs to the slot.
func (s Slot) Matches(id workload.Identity) bool {
	return s.Service == id.Service && s.Replica == id.Replica && s.ConfigHash == id.ConfigHash
}

// RunID identifies the latest run of an instance. It changes on every start.
func RunID(inst workload.Instance) string {
	return inst.ID + " " + inst.StartedAt.UTC().Format(time.RFC3339Nano)
}
