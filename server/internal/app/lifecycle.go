package app

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/command"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Start implements [api.StartApp].
func (s *Service) Start(ctx context.Context, req api.ChangeAppRequest) (api.AppCommands, error) {
	return s.changeServices(ctx, api.Start, req)
}

// Stop implements [api.StopApp].
func (s *Service) Stop(ctx context.Context, req api.ChangeAppRequest) (api.AppCommands, error) {
	return s.changeServices(ctx, api.Stop, req)
}

// Restart implements [api.RestartApp].
func (s *Service) Restart(ctx context.Context, req api.ChangeAppRequest) (api.AppCommands, error) {
	return s.changeServices(ctx, api.Restart, req)
}

// changeServices queues a command for each node that has any of the requested
// services. Nodes that run different revisions can have different services.
func (s *Service) changeServices(
	ctx context.Context, kind api.Kind[api.ServicesPayload, api.DeploymentReport], req api.ChangeAppRequest,
) (api.AppCommands, error) {
	var warnings []string
	res, err := s.commands.RunOperation(ctx, req.Wait, func(tx *store.Tx) (op command.Operation, err error) {
		a, err := findApp(tx, req.App)
		if err != nil {
			return op, err
		}
		deployed, err := servicesByNode(tx, a.Name)
		if err != nil {
			return op, err
		}
		if req.Node != "" {
			n, err := node.Find(tx, req.Node)
			if err != nil {
				return op, err
			}
			maps.DeleteFunc(deployed, func(id string, _ []string) bool { return id != n.ID })
			if len(deployed) == 0 {
				return op, api.Errorf(api.NotFound, "app %s is not deployed on node %s", a.Name, n.Name)
			}
		}
		// Starting a stopped app has an effect even if it is not deployed on any node,
		// because the controller can then deploy it to new nodes.
		stop := kind.Name() == api.Stop.Name()
		if len(deployed) == 0 && !stop && (!a.stopped || a.Revision == 0) {
			return op, api.Errorf(api.NotFound,
				"app %s is not deployed on any active node; run `beckon deploy %[1]s`", a.Name)
		}
		if err := checkServices(a.Name, req.Services, slices.Collect(maps.Values(deployed))...); err != nil {
			return op, err
		}
		nodes, err := loadNodes(tx, slices.Collect(maps.Keys(deployed)))
		if err != nil {
			return op, err
		}
		payload := api.ServicesPayload{AppID: a.ID, App: a.Name, Services: req.Services}
		op = command.Operation{Kind: kind, Payload: payload, Overrides: map[string]api.Payload{}}
		for _, n := range nodes {
			p := payload
			p.Services = slices.DeleteFunc(slices.Clone(req.Services), func(name string) bool {
				return !slices.Contains(deployed[n.ID], name)
			})
			if len(req.Services) > 0 && len(p.Services) == 0 {
				continue
			}
			if len(p.Services) < len(req.Services) {
				op.Overrides[n.ID] = p
			}
			op.Nodes = append(op.Nodes, n)
		}
		// Only stopping all services on all nodes marks the app as stopped. Starting or
		// restarting any service on all nodes clears the mark, so the controller
		// reconciles the app again, except on nodes where it is still stopped.
		if req.Node == "" && (!stop || len(req.Services) == 0) {
			op.Commit = func(tx *store.Tx) error { return s.controller.SetStopped(tx, a.ID, stop) }
		}
		if stop {
			warnings, err = stopWarnings(tx, a.Name)
		}
		return op, err
	})
	res.Warnings = warnings
	return res, err
}

// stopWarnings returns a warning if an unfinished build would start the app again.
func stopWarnings(tx *store.Tx, appName string) (warnings []string, err error) {
	builds, err := unfinishedBuilds(tx, appName)
	for _, b := range builds {
		warnings = append(warnings, fmt.Sprintf(
			"build %s will start the app again if it succeeds; to prevent that, run `beckon build cancel %s`",
			b.ID, appName))
	}
	return warnings, err
}
