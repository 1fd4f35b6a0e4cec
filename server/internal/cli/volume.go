package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

func volumeCommand() *urfave.Command {
	volumes := list[api.ListVolumesRequest, api.Volume]{
		usage: "List volumes, including those of removed apps",
		flags: []urfave.Flag{
			&urfave.StringFlag{Name: "app", Usage: "Filter by `APP`"},
			&urfave.StringFlag{Name: "node", Usage: "Filter by `NODE`"},
		},
		endpoint: api.ListVolumes,
		request: func(inv *invocation, pageReq api.PageRequest) api.ListVolumesRequest {
			return api.ListVolumesRequest{PageRequest: pageReq, App: inv.String("app"), Node: inv.String("node")}
		},
		header:       "APP | VOLUME | NODE | SIZE | STATUS | REPORTED | LOCATION",
		row:          volumeRow,
		emptyMessage: "no volumes",
	}
	return &urfave.Command{
		Name:  "volume",
		Usage: "Manage the persistent data of apps",
		Description: `A volume belongs to one app on one node. It survives deploys, rollbacks and the
removal of the app. Writable relative bind mounts, such as ./data:/data, and the data
directories of apps that run without containers are listed as volumes too.`,
		Subcommands: []*urfave.Command{
			volumes.command(),
			backupVolumeCommand(),
			volumeBackupsCommand(),
			restoreVolumeCommand(),
			{
				Name:  "remove",
				Usage: "Delete an unused volume and its data",
				Description: `VOLUME is the volume's name within the app, as shown by "beckon volume list". If
more than one node has the volume, --node or --all-nodes is required.`,
				ArgsUsage: "APP VOLUME",
				Flags: append([]urfave.Flag{
					&urfave.StringFlag{Name: "node", Usage: "Delete the volume on `NODE`"},
					&urfave.BoolFlag{Name: "all-nodes", Usage: "Delete the volume on every node that has it"},
				}, waitFlags(lifecycleTimeout)...),
				Action: apiAction(removeVolume),
			},
		},
	}
}

func volumeBackupsCommand() *urfave.Command {
	c := backupList("List backups of volumes, newest first", func(inv *invocation) api.SubjectFilter {
		return api.SubjectFilter{Type: api.SubjectVolume, App: inv.Args().Get(0), Volume: inv.Args().Get(1)}
	}).commandWithArgs("backups", "[APP] [VOLUME]")
	c.Description = `VOLUME is the volume's name within the app, as shown by "beckon volume list".`
	return c
}

func volumeRow(inv *invocation, v api.Volume) []string {
	size, status := formatOptional(v.SizeBytes, formatSize), "unused"
	if v.SizeBytes != nil && *v.SizeBytes == 0 {
		size = "0 B"
	}
	if v.InUse {
		status = "in use"
	}
	return []string{v.App, v.Key, cmp.Or(v.Node, v.NodeID), size, status, inv.relativeTime(&v.ReportedAt), v.Location}
}

// appVolumes returns an app's volumes on one node, or on all if node is empty.
func (inv *invocation) appVolumes(ctx context.Context, app, node string) ([]api.Volume, error) {
	return collectAll(ctx, inv, api.ListVolumes, func(pageReq api.PageRequest) api.ListVolumesRequest {
		return api.ListVolumesRequest{PageRequest: pageReq, App: app, Node: node}
	})
}

// findVolumes returns an app's volumes with the given key, limited to --node if
// that is set. It returns [api.NotFound] if there are none.
func (inv *invocation) findVolumes(ctx context.Context, app, key string) ([]api.Volume, error) {
	volumes, err := inv.appVolumes(ctx, app, inv.String("node"))
	if err != nil {
		return nil, err
	}
	if volumes = slices.DeleteFunc(volumes, func(v api.Volume) bool { return v.Key != key }); len(volumes) == 0 {
		return nil, cmdline.WithHint(api.Errorf(api.NotFound, "volume %q of app %s not found", key, app),
			"see: beckon volume list --app "+app)
	}
	return volumes, nil
}

// findVolumeID is like findVolumes, but requires exactly one match.
func (inv *invocation) findVolumeID(ctx context.Context, app, key string) (string, error) {
	volumes, err := inv.findVolumes(ctx, app, key)
	if err != nil {
		return "", err
	}
	if len(volumes) > 1 {
		return "", cmdline.Usagef("volume %s exists on %d nodes; specify --node", key, len(volumes))
	}
	return volumes[0].ID, nil
}

func backupVolumeCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "backup",
		Usage: "Back up a volume and copy the backup to the server",
		Description: `VOLUME is the volume's name within the app, as shown by "beckon volume list".

The services that mount the volume are stopped while it is read, and then started
again.

` + offNodeCopyHelp,
		ArgsUsage: "APP VOLUME",
		Flags: append(backupWaitFlags(), liveFlag(),
			&urfave.StringFlag{Name: "node", Usage: "Back up the volume on `NODE`, if several nodes have it"}),
		Action: apiAction(func(ctx context.Context, inv *invocation) error {
			app, err := inv.nameArg()
			if err != nil {
				return err
			}
			id, err := inv.findVolumeID(ctx, app, inv.Args().Get(1))
			if err != nil {
				return err
			}
			return runOperation(ctx, inv, api.BackupVolume, func(w api.WriteOptions) api.BackupVolumeRequest {
				return api.BackupVolumeRequest{WriteOptions: w, ID: id, Live: inv.Bool("live")}
			})
		}),
	}
}

func liveFlag() urfave.Flag {
	return &urfave.BoolFlag{
		Name:  "live",
		Usage: "Do not stop the volume's services; files that change during the backup may be inconsistent",
	}
}

func restoreVolumeCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "restore",
		Usage: "Replace the contents of a volume with a backup",
		Description: `The node, app and volume default to those of the backup. If the volume does not
exist, it is created. Otherwise its current data is backed up first (a safety backup).
The services that mount the volume are stopped during the restore. If the restore fails,
the volume is unchanged.`,
		ArgsUsage: "BACKUP",
		Flags: append(destructiveFlags(api.BackupSafety),
			&urfave.StringFlag{Name: "node", Usage: "Restore on `NODE`"},
			&urfave.StringFlag{Name: "app", Usage: "Restore into a volume of `APP`"},
			&urfave.StringFlag{Name: "volume", Usage: "Restore into the app's volume named `VOLUME`"}),
		Action: apiAction(func(ctx context.Context, inv *invocation) error {
			if err := inv.confirmSkipBackup(ctx, "replace the contents of the volume"); err != nil {
				return err
			}
			return runOperation(ctx, inv, api.RestoreVolume, func(w api.WriteOptions) api.RestoreVolumeRequest {
				return api.RestoreVolumeRequest{
					WriteOptions: w, Backup: inv.Args().First(), SkipBackup: inv.Bool("skip-backup"),
					Node: inv.String("node"), App: inv.String("app"), Volume: inv.String("volume"),
				}
			})
		}),
	}
}

func removeVolume(ctx context.Context, inv *invocation) error {
	app, err := inv.nameArg()
	if err != nil {
		return err
	}
	if inv.IsSet("node") && inv.Bool("all-nodes") {
		return cmdline.Usagef("--node cannot be combined with --all-nodes")
	}
	key, statusCmd := inv.Args().Get(1), "beckon volume list --app "+app
	volumes, err := inv.findVolumes(ctx, app, key)
	if err != nil {
		return err
	}
	if len(volumes) > 1 && !inv.Bool("all-nodes") {
		return cmdline.Usagef("volume %s exists on %d nodes; specify --node or --all-nodes", key, len(volumes))
	}
	limit, err := inv.waitLimit()
	if err != nil {
		return err
	}
	var queued appCommands
	e := api.Endpoint[api.DeleteVolumeRequest, appCommands](api.DeleteVolume)
	for i, v := range volumes {
		res, err := call(ctx, inv, e, api.DeleteVolumeRequest{WriteOptions: writeOptions(0), ID: v.ID})
		if err != nil && i > 0 {
			return cmdline.WithHint(err,
				fmt.Sprintf("deletion has already started on %s; check with: %s", pluralize(i, "node"), statusCmd))
		}
		if err != nil {
			return withInterruptHint(ctx, err, statusCmd)
		}
		queued.Items = append(queued.Items, res.Value.Items...)
	}
	return inv.awaitAppCommands(ctx, limit, "removal of volume "+key, statusCmd, queued)
}
