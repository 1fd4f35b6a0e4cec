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
		header:       "APP | KEY | NODE | SIZE | STATUS | REPORTED | LOCATION",
		row:          volumeRow,
		emptyMessage: "no volumes",
	}
	return &urfave.Command{
		Name:  "volume",
		Usage: "Manage the persistent data of apps",
		Description: `A volume belongs to one app on one node. It survives deploys, rollbacks and the
removal of the app. Writable file mounts and the data directories of apps that run
without containers are listed as volumes too.`,
		Subcommands: []*urfave.Command{
			volumes.command(),
			{
				Name:  "remove",
				Usage: "Delete an unused volume and its data",
				Description: `KEY is the volume's name within the app, as shown by "beckon volume list". If more
than one node has the volume, --node or --all-nodes is required.`,
				ArgsUsage: "APP KEY",
				Flags: append([]urfave.Flag{
					&urfave.StringFlag{Name: "node", Usage: "Delete the volume on `NODE`"},
					&urfave.BoolFlag{Name: "all-nodes", Usage: "Delete the volume on every node that has it"},
				}, waitFlags(operationTimeout)...),
				Action: apiAction(removeVolume),
			},
		},
	}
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

func removeVolume(ctx context.Context, inv *invocation) error {
	app, err := inv.nameArg()
	if err != nil {
		return err
	}
	if inv.IsSet("node") && inv.Bool("all-nodes") {
		return cmdline.Usagef("--node cannot be combined with --all-nodes")
	}
	volumes, err := inv.appVolumes(ctx, app, inv.String("node"))
	if err != nil {
		return err
	}
	key, statusCmd := inv.Args().Get(1), "beckon volume list --app "+app
	volumes = slices.DeleteFunc(volumes, func(v api.Volume) bool { return v.Key != key })
	switch {
	case len(volumes) == 0:
		return cmdline.WithHint(api.Errorf(api.NotFound, "volume %q of app %s not found", key, app), "see: "+statusCmd)
	case len(volumes) > 1 && !inv.Bool("all-nodes"):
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
	return inv.awaitOperation(ctx, limit, "removal of volume "+key, statusCmd, queued)
}
