package postgres

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/beckon-fleet/beckon/agent/internal/docker"
	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
)

const (
	volumeKey = "data"
	// A new volume inherits the owner of this directory in the image, so the
	// container never needs root.
	volumeDir = "/var/lib/postgresql/data"
	dataDir   = volumeDir + "/pgdata"
	socketDir = "/run/postgresql"

	maxAppConnections = 100
	// Connections in addition to the app's, for the agent and for operators.
	reservedConnections = 10
)

// startScript starts PostgreSQL once the volume has data of the major version $0.
// Only the agent runs initdb, so a restart cannot replace lost data with an empty
// database.
const startScript = `until [ "$(cat "$PGDATA/PG_VERSION" 2>/dev/null)" = "$0" ]; do sleep 0.2; done
printf %s "$HBA" >"$PGHOST/pg_hba.conf" && exec postgres "$@"`

// accessRules is pg_hba.conf. Only the agent can reach the socket and the
// container's loopback address. The superuser is kept out of the databases that
// hold untrusted functions.
const accessRules = `local postgres,template1 ` + superuser + ` trust
local ` + liveDB + ` ` + dumpRole + `,` + appRole + ` trust
local ` + scratchDB + ` ` + loadRole + ` trust
host ` + scratchDB + ` ` + loadRole + ` 127.0.0.1/32 trust
host ` + liveDB + ` ` + appRole + ` all scram-sha-256
`

// serverFlags returns the settings of a server with the given memory limit.
func serverFlags(memBytes int64) (flags []string) {
	memFraction := func(divisor, limit int64) string {
		return strconv.FormatInt(min(memBytes/divisor, limit)>>10, 10) + "kB"
	}
	for _, setting := range []string{
		"listen_addresses=*",
		"unix_socket_directories=" + socketDir,
		"hba_file=" + socketDir + "/pg_hba.conf",
		"max_connections=" + strconv.Itoa(maxAppConnections+reservedConnections),
		"max_locks_per_transaction=256", // pg_dump locks every table
		"shared_buffers=" + memFraction(4, memBytes),
		"effective_cache_size=" + memFraction(2, memBytes),
		"maintenance_work_mem=" + memFraction(8, 1<<30),
		// Anyone with the read scope sees the log, so leave out statements and rows.
		"log_min_error_statement=panic",
		"log_error_verbosity=terse",
		"log_checkpoints=off",
		"log_line_prefix=[%p] ",
	} {
		flags = append(flags, "-c", setting)
	}
	return flags
}

// containerSpec returns the container spec of a database. A change to this function
// reaches an existing database only when an operator restarts it, so the agent must
// keep working with the containers of earlier versions.
func containerSpec(r record, network api.NetworkSpec) workload.InstanceSpec {
	const tmpfsOptions = "rw,noexec,nosuid,nodev,mode=1777,size=16m"
	service := api.Service{
		Image:      r.Spec.Image,
		Entrypoint: []string{"sh", "-c", startScript, strconv.Itoa(r.Spec.Version)},
		Command:    serverFlags(r.Spec.MemBytes),
		Env:        map[string]string{"PGDATA": dataDir, "PGHOST": socketDir, "HBA": accessRules},
		Mounts:     []api.Mount{{Type: api.MountVolume, Source: volumeKey, Target: volumeDir}},
		Networks: map[string]api.NetworkAttachment{
			api.DefaultNetwork: {Aliases: []string{api.DatabaseHost(r.Spec.Name)}},
		},
		Restart:    api.RestartAlways,
		StopSignal: "SIGINT", StopGracePeriodS: new(120), // a fast shutdown
		Resources: api.Resources{MemBytes: r.Spec.MemBytes},
		Container: api.ContainerOptions{
			User: "postgres", ReadOnly: true, CapDrop: []string{"ALL"}, SecurityOpt: []string{"no-new-privileges"},
			// As PID 1, PostgreSQL would inherit orphaned processes, such as pg_dump,
			// and mistake their failure for the crash of one of its own backends.
			Init:         new(true),
			Tmpfs:        map[string]string{socketDir: tmpfsOptions, "/tmp": tmpfsOptions},
			ShmSizeBytes: r.Spec.MemBytes / 2,
			// Block external DNS queries. Docker Engine before version 26 forwards them
			// even from an internal network.
			DNS: []string{"127.0.0.1"},
		},
	}
	encoded, _ := json.Marshal([]any{service, network, r.Image.ID}) // plain data cannot fail
	hash := sha256.Sum256(encoded)
	return workload.InstanceSpec{
		// The service name becomes a host name on the network, so it must not be one
		// that a linked app uses, such as "postgres" or "db".
		Identity: workload.Identity{
			App: r.ID, Service: "beckon-postgres", Replica: 1, ConfigHash: hex.EncodeToString(hash[:]),
		},
		Config: service, ImageID: r.Image.ID,
		Networks: map[string]api.NetworkSpec{api.DefaultNetwork: network},
	}
}

// ensureContainer returns the database's container and removes any others. It
// creates a container if the database has none, or if r.Replacing is set and no
// container matches r.
func (m *Manager) ensureContainer(ctx context.Context, r record) (workload.Instance, error) {
	engine, spec := m.cfg.Engine, containerSpec(r, m.cfg.Firewall.Network(r.ID))
	all, err := engine.List(ctx, r.ID)
	if err != nil {
		return workload.Instance{}, err
	}
	i := slices.IndexFunc(all, func(c workload.Instance) bool { return c.ConfigHash == spec.ConfigHash })
	if i < 0 && len(all) > 0 && !r.Replacing {
		i = 0 // the newest
	}
	if i < 0 {
		created, err := m.createContainer(ctx, r, spec)
		if err != nil {
			return workload.Instance{}, err
		}
		i, all = len(all), append(all, created)
	}
	current := all[i]
	// Two servers on one data directory would corrupt it, and PostgreSQL's lock
	// file does not work across containers.
	for _, old := range slices.Delete(all, i, i+1) {
		if err := engine.Stop(ctx, old.ID); err != nil {
			return current, err
		}
		if err := engine.Remove(ctx, old.ID); err != nil {
			return current, err
		}
	}
	return current, nil
}

func (m *Manager) createContainer(
	ctx context.Context, r record, spec workload.InstanceSpec,
) (workload.Instance, error) {
	image, err := m.cfg.Engine.EnsureImage(ctx, docker.ImageRequest{
		Reference: r.Spec.Image, Policy: api.PullMissing, Pin: r.Image, Exact: true,
	})
	if err != nil {
		return workload.Instance{}, err
	}
	spec.ImageID = image.ID
	// A dead container is not listed, but still holds the name.
	if err := m.cfg.Engine.Cleanup(ctx, r.ID); err != nil {
		m.cfg.Log.Warn("failed to remove unused resources", "database", r.Spec.Name, "err", err)
	}
	return m.cfg.Engine.Create(ctx, spec)
}

// start starts the database's container, without waiting for PostgreSQL.
func (m *Manager) start(ctx context.Context, r record) (cluster, error) {
	container, err := m.ensureContainer(ctx, r)
	c := cluster{m.cfg.Engine, container.ID}
	running := container.State == workload.Running
	if err != nil || running && container.Health == "" && container.Addresses != "" {
		return c, err
	}
	if err := m.cfg.Firewall.EnsureRules(ctx); err != nil {
		return c, fmt.Errorf("isolate the database's network: %w", err)
	}
	if running && container.Addresses == "" {
		return c, m.cfg.Engine.Cleanup(ctx, r.ID) // reconnects it to its network
	}
	return c, m.cfg.Engine.Start(ctx, container.ID) // also resumes a paused container
}

// stop stops the database's containers.
func (m *Manager) stop(ctx context.Context, id string) error {
	all, err := m.cfg.Engine.List(ctx, id)
	for _, c := range all {
		if c.State == workload.Running || c.State == workload.Restarting {
			err = errors.Join(err, m.cfg.Engine.Stop(ctx, c.ID))
		}
	}
	return err
}

// runningCluster returns the database's running PostgreSQL server. ok is false if no
// container is running.
func (m *Manager) runningCluster(ctx context.Context, id string) (c cluster, ok bool, err error) {
	all, err := m.cfg.Engine.List(ctx, id)
	for _, container := range all {
		if container.State == workload.Running {
			return cluster{m.cfg.Engine, container.ID}, true, nil
		}
	}
	return cluster{}, false, err
}

func (m *Manager) hasVolume(ctx context.Context, id string) (bool, error) {
	volumes, err := m.cfg.Engine.Volumes(ctx, false)
	return slices.ContainsFunc(volumes, func(v api.VolumeStatus) bool { return v.App == id }), err
}
