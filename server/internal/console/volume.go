package console

import (
	"cmp"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/console/form"
)

func loadVolumes(r *request) api.Page[api.Volume] {
	return getFiltered(r, api.ListVolumes, api.ListVolumesRequest{
		PageRequest: r.pageRequest(), App: r.filter("app"), Node: r.filter("node"),
	})
}

type volumePage struct {
	Volume api.Volume
	schedulesAndBackups
}

func loadVolume(r *request) volumePage {
	v := findVolume(r, api.Subject{
		App: r.PathValue("app"), NodeID: r.PathValue("node"), Volume: r.FormValue("key"),
	})
	return volumePage{v, loadSchedulesAndBackups(r, api.SubjectFilter{App: v.App, Volume: v.Key, Node: v.NodeID})}
}

func findVolume(r *request, s api.Subject) api.Volume {
	req := api.ListVolumesRequest{PageRequest: api.PageRequest{Limit: api.MaxPage}, App: s.App, Node: s.NodeID}
	for _, v := range get(r, api.ListVolumes, req).Items {
		if v.Key == s.Volume {
			return v
		}
	}
	r.err = cmp.Or[error](r.err, api.Errorf(api.NotFound, "the node has no volume %q of app %s", s.Volume, s.App))
	return api.Volume{}
}

var volumeActions = map[string]anyAction{
	"volume/backup": action[api.BackupVolumeRequest, api.OperationResponse]{
		endpoint: api.BackupVolume, fields: []form.Field{liveField}, redirect: operationURL,
		label: "Back up", title: "Back up $volume_id?", message: "Backup started",
		help: "The services that mount the volume stop during the backup. " +
			"The backup is then encrypted and copied off the node.",
		build: func(v *form.Values) api.BackupVolumeRequest {
			return api.BackupVolumeRequest{ID: v.String("volume_id"), Live: v.Bool("live")}
		},
	},
	"volume/restore": action[api.RestoreVolumeRequest, api.OperationResponse]{
		endpoint: api.RestoreVolume, destructive: true, redirect: operationURL,
		label: "Restore", title: "Restore a volume?", message: "Restore started",
		help: "All files in the volume below are replaced by the backup, while the services that mount it " +
			"are stopped. A safety backup is taken first. A missing volume is created.",
		prepare: func(r *request, d *dialog) {
			filter := api.SubjectFilter{App: r.FormValue("app"), Volume: r.FormValue("volume")}
			d.Fields = []form.Field{
				backupField(r, restorableBackups(r, filter)),
				{Name: "node", Label: "Node", Value: r.FormValue("node"), Required: true},
				{Name: "app", Label: "App", Value: filter.App, Required: true},
				{Name: "volume", Label: "Volume", Value: filter.Volume, Required: true},
				skipSafetyBackupField,
			}
		},
		build: func(v *form.Values) api.RestoreVolumeRequest {
			return api.RestoreVolumeRequest{
				Backup: v.String("backup"), SkipBackup: v.Bool("skip_backup"),
				Node: v.String("node"), App: v.String("app"), Volume: v.String("volume"),
			}
		},
	},
	"volume/remove": action[api.DeleteVolumeRequest, api.AppCommands]{
		endpoint: api.DeleteVolume, destructive: true, redirect: commandsURL,
		label: "Remove", title: "Remove volume $name of $app on $node?", message: "Removal queued",
		help:  "Its data is lost permanently.",
		build: func(v *form.Values) api.DeleteVolumeRequest { return api.DeleteVolumeRequest{ID: v.String("id")} },
	},
}
