package agent

import (
	"github.com/beckon-fleet/beckon/agent/internal/backup"
	"github.com/beckon-fleet/beckon/agent/internal/dispatch"
	"github.com/beckon-fleet/beckon/agent/internal/docker"
	"github.com/beckon-fleet/beckon/agent/internal/postgres"
	"github.com/beckon-fleet/beckon/agent/internal/process"
	"github.com/beckon-fleet/beckon/agent/internal/serverclient"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/agent/internal/transfer"
	"github.com/beckon-fleet/beckon/agent/internal/volumebackup"
	"github.com/beckon-fleet/beckon/api"
)

// dataServices holds the services for backups and for the PostgreSQL databases that
// Beckon manages.
type dataServices struct {
	backups   *backup.Store
	databases *postgres.Manager
	volumes   *volumebackup.Service
}

// wireData constructs the [dataServices].
func wireData(
	cfg Config, dir *state.Dir, nodeID string, client *serverclient.Client, firewall postgres.Firewall, w workloads,
) (dataServices, error) {
	ns, err := dir.Namespace()
	if err != nil {
		return dataServices{}, err
	}
	engine, err := docker.New(docker.Config{
		Host: cfg.Docker, Dial: cfg.Dial, Namespace: docker.DatabaseNamespace(ns.Name), NodeID: nodeID,
	})
	if err != nil {
		return dataServices{}, err
	}
	transfers := transfer.New(dir.Path("transfers"), client)
	backups := backup.NewStore(dir.Path("backups"), transfers, client.Now)
	volumes := volumebackup.New(volumebackup.Config{
		Dir: dir.Path("volume-restores"), Backups: backups, Apps: w.apps,
		Docker: w.engine, Mounts: w.mounts, Processes: process.NewRuntime(w.processes), Log: cfg.Log,
	})
	databases, err := postgres.New(postgres.Config{
		Dir: dir.Path("databases"), Engine: engine, Firewall: firewall,
		Backups: backups, Transfers: transfers, HTTP: client.ExternalClient(), Log: cfg.Log,
	})
	return dataServices{backups: backups, databases: databases, volumes: volumes}, err
}

func (s dataServices) registerHandlers(d *dispatch.Dispatcher) {
	dispatch.HandleWithSecrets(d, api.DBProvision, s.databases.Provision)
	dispatch.Handle(d, api.DBStop, s.databases.Stop)
	dispatch.Handle(d, api.DBRemove, s.databases.Remove)
	dispatch.Handle(d, api.DBPurge, s.databases.Purge)
	dispatch.Handle(d, api.DBBackup, s.databases.Backup)
	dispatch.HandleWithSecrets(d, api.DBRestore, s.databases.Restore)
	dispatch.HandleWithSecrets(d, api.DBVerify, s.databases.Verify)
	dispatch.HandleWithSecrets(d, api.DBImport, s.databases.Import)
	dispatch.Handle(d, api.VolumeBackup, s.volumes.Backup)
	dispatch.HandleWithSecrets(d, api.VolumeRestore, s.volumes.Restore)
	dispatch.HandleWithSecrets(d, api.VolumeVerify, s.volumes.Verify)
	dispatch.Handle(d, api.DBExport, s.backups.Upload)
	dispatch.Handle(d, api.UploadBackup, s.backups.Upload)
	dispatch.Handle(d, api.PruneBackups, s.backups.Prune)
}
