package cli

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
	"golang.org/x/term"
)

func nodeDryRunFlag() urfave.Flag {
	return &urfave.BoolFlag{Name: "dry-run", Usage: "Print the effect on apps without changing the node"}
}

func labelNodeCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "label",
		Usage: "Add, change or delete a node's labels",
		Description: `KEY=VALUE sets a label and KEY- deletes one. Apps whose label selector now matches
the node are deployed to it. Apps whose selector no longer matches are removed from it
after you confirm, but their volumes are kept. Labels also determine which secrets and
SSH keys the node receives.`,
		ArgsUsage: "NODE KEY=VALUE|KEY-...",
		Flags: []urfave.Flag{
			nodeDryRunFlag(),
			&urfave.BoolFlag{Name: "yes", Usage: "Do not ask before removing apps from the node"},
		},
		Action: apiAction(labelNode),
	}
}

func labelNode(ctx context.Context, inv *invocation) error {
	req, err := parseLabelChanges(inv.Args().Tail())
	if err != nil {
		return err
	}
	if req.DryRun = inv.Bool("dry-run"); !req.DryRun && !inv.Bool("yes") {
		if err := inv.confirmRemovals(ctx, req); err != nil {
			return err
		}
	}
	res, err := inv.updateNode(ctx, req)
	if err != nil {
		return err
	}
	labels := cmp.Or(formatPairs(res.Value.Node.Labels, ", "), "none")
	return inv.printNodeUpdate(res, "labels: "+labels)
}

// parseLabelChanges parses KEY=VALUE and KEY- arguments.
func parseLabelChanges(args []string) (api.UpdateNodeRequest, error) {
	req := api.UpdateNodeRequest{SetLabels: api.Labels{}}
	for _, arg := range args {
		key, value, set := strings.Cut(arg, "=")
		if !set {
			key = strings.TrimSuffix(arg, "-")
		}
		switch _, duplicate := req.SetLabels[key]; {
		case key == "" || key == arg:
			return req, cmdline.Usagef("invalid label %q (expected KEY=VALUE to set it, or KEY- to delete it)", arg)
		case duplicate || slices.Contains(req.UnsetLabels, key):
			return req, cmdline.Usagef("duplicate label %s", key)
		case set:
			req.SetLabels[key] = value
		default:
			req.UnsetLabels = append(req.UnsetLabels, key)
		}
	}
	return req, nil
}

// confirmRemovals previews req. If the node would lose an app, it returns an
// error unless the user agrees.
func (inv *invocation) confirmRemovals(ctx context.Context, req api.UpdateNodeRequest) error {
	req.DryRun = true
	res, err := inv.updateNode(ctx, req)
	if err != nil {
		return err
	}
	// Include apps that cannot be moved yet, because they are removed as soon as they
	// can be.
	leaving := appsWithAction(res.Value.Apps, api.PlacementRemove, api.PlacementMove, api.PlacementBlocked)
	if len(leaving) == 0 {
		return nil
	}
	inv.infof("%s", strings.TrimSpace(formatAppEffects(res.Value.Apps)))
	return inv.confirm(ctx, fmt.Sprintf("this would remove %s from node %s (volumes are kept)",
		strings.Join(leaving, ", "), inv.Args().First()))
}

// confirm asks on the terminal whether to continue, after printing consequence. It
// returns an error if the user declines or there is no terminal.
func (inv *invocation) confirm(ctx context.Context, consequence string) error {
	stdin, ok := inv.App.Reader.(*os.File)
	if !ok || inv.json || !term.IsTerminal(int(stdin.Fd())) {
		return cmdline.WithHint(cmdline.Usagef("%s", consequence), "nothing was changed; add --yes to confirm")
	}
	fmt.Fprintf(inv.info, "%s; continue? [y/N] ", cmdline.Printable(consequence))
	// A terminal read cannot be canceled, so after an interrupt the goroutine
	// lasts until the process exits.
	input := make(chan string, 1)
	go func() {
		line, _ := bufio.NewReader(stdin).ReadString('\n')
		input <- strings.ToLower(strings.TrimSpace(line))
	}()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case line := <-input:
		if line != "y" && line != "yes" {
			return cmdline.Failedf("canceled; nothing was changed")
		}
		return nil
	}
}

// updateNode applies req to the node that the first argument names.
func (inv *invocation) updateNode(
	ctx context.Context, req api.UpdateNodeRequest,
) (res withRawJSON[api.NodeUpdate], err error) {
	if req.Node, err = inv.nameArg(); err != nil {
		return res, err
	}
	req.WriteOptions = writeOptions(0)
	return call(ctx, inv, api.UpdateNode, req)
}

// printNodeUpdate prints "node NAME outcome" and the effect on the node's apps.
func (inv *invocation) printNodeUpdate(res withRawJSON[api.NodeUpdate], outcome string) error {
	if inv.Bool("dry-run") {
		defer inv.infof("dry run: nothing was changed")
	}
	return inv.print(res, func() error {
		return inv.printf("node %s %s%s", inv.Args().First(), outcome, formatAppEffects(res.Value.Apps))
	})
}

// formatAppEffects lists the apps that are about to change.
func formatAppEffects(apps []api.NodeApp) string {
	var lines []string
	for _, a := range apps {
		if a.Action != api.PlacementKeep {
			lines = append(lines, fmt.Sprintf("%-7s  %s%s", a.Action, a.Name(), reasonSuffix(a.Reason)))
		}
	}
	return formatList("Apps", lines)
}

// appsWithAction returns the names of the apps that have one of the actions.
func appsWithAction(apps []api.NodeApp, actions ...api.PlacementAction) (names []string) {
	for _, a := range apps {
		if slices.Contains(actions, a.Action) {
			names = append(names, a.Name())
		}
	}
	return names
}

func renameNodeCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "rename",
		Usage: "Rename a node",
		Description: `The node keeps its ID and apps. Apps that get the node's name in an environment
variable (x-beckon.node_env in the Compose file) are redeployed.`,
		ArgsUsage: "NODE NAME",
		Action: apiAction(func(ctx context.Context, inv *invocation) error {
			name := inv.Args().Get(1)
			if name == "" {
				return cmdline.Usagef("the new name must not be empty")
			}
			res, err := inv.updateNode(ctx, api.UpdateNodeRequest{Name: name})
			if err != nil {
				return err
			}
			return inv.printNodeUpdate(res, "renamed to "+res.Value.Node.Name)
		}),
	}
}

// availabilityCommand returns "node cordon" or "node uncordon".
func availabilityCommand(name, usage string, availability api.Availability) *urfave.Command {
	return &urfave.Command{
		Name:      name,
		Usage:     usage,
		ArgsUsage: "NODE",
		Action: apiAction(func(ctx context.Context, inv *invocation) error {
			res, err := inv.updateNode(ctx, api.UpdateNodeRequest{Availability: availability})
			if err != nil {
				return err
			}
			return inv.printNodeUpdate(res, "is "+string(res.Value.Node.Availability))
		}),
	}
}

func removeNodeCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "remove",
		Usage: "Revoke a node and remove it from the list of nodes",
		Description: `If the node has apps, run "beckon node drain" first. Removal cannot be undone, and it
deletes nothing on the machine.`,
		ArgsUsage: "NODE",
		Flags: []urfave.Flag{&urfave.BoolFlag{
			Name: "force", Usage: "Remove the node even if it has apps; they keep running there, unmanaged",
		}},
		Action: apiAction(removeNode),
	}
}

func removeNode(ctx context.Context, inv *invocation) error {
	name, err := inv.nameArg()
	if err != nil {
		return err
	}
	res, err := call(ctx, inv, api.DeleteNode, api.DeleteNodeRequest{
		WriteOptions: writeOptions(0), Node: name, Force: inv.Bool("force"),
	})
	if err != nil {
		return err
	}
	return inv.print(res, func() error {
		return inv.printf("node %s removed", nameWithID(res.Value.Name, res.Value.ID))
	})
}
