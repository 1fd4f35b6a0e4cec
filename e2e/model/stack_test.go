package model

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/fakedocker"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
)

// stackModel manages one multi-service app, called the stack, through the app
// endpoints.
var stackModel = model{
	machines: []int{1},
	minSteps: 2, maxSteps: 8,
	seeds: 12, fullSeeds: 250,
	actions: []string{
		"deploy", "deploy", "deploy", "deploy broken", "deploy broken", "rollback",
		"stop", "stop", "start", "restart", "remove",
		"kill agent", "kill agent", "kill agent", "delete container", "delete container",
		"restart engine", "restart engine", "engine outage", "engine outage",
		"kill server", "snapshot", "backup", "cancel", "abandon", "agent clock",
	},
	breakpoints: []string{
		"", "", "", "before create", "after create", "before start", "after start",
		"before stop", "after stop", "before remove", "after remove",
		"before ack", "after ack", "before result", "after result", "before report",
	},
	reconcileInterval: 10 * time.Second,
	install:           func(m *machine) error { return m.deployStack(nil, "") },
}

const (
	stackApp = "shop"
	stackJob = "migrate"
)

// stackCompose takes the image of each service from a variable. The db and proxy
// services have a restart policy, so Docker restarts them. The web service has
// none, so only the agent can restart it.
const stackCompose = `
services:
  db:
    image: $db
    restart: unless-stopped
    healthcheck: {test: [CMD, check]}
    volumes: ["data:/data"]
  migrate:
    image: $migrate
    depends_on: {db: {condition: service_healthy}}
  web:
    image: $web
    depends_on: {migrate: {condition: service_completed_successfully}}
    deploy: {replicas: 2}
    x-beckon: {min_ready: 1s}
  proxy:
    image: $proxy
    restart: unless-stopped
    healthcheck: {test: [CMD, check]}
    depends_on: [web]
    deploy: {update_config: {order: start-first}}
volumes:
  data:
`

// These tables are indexed by step.variant.
var (
	stackServices    = []string{"db", stackJob, "web", "proxy"}
	changedServices  = [][]string{{"web"}, {stackJob, "web", "proxy"}, stackServices, nil}
	selectedServices = [][]string{{"db"}, {"web"}, {"proxy"}, nil}
	outageDurations  = []time.Duration{5 * time.Second, 90 * time.Second, 30 * time.Second, 90 * time.Second}
	outageModes      = []fakedocker.Mode{
		fakedocker.Aborting, fakedocker.Aborting, fakedocker.Hanging, fakedocker.Hanging,
	}
)

// An operation is an accepted operator request for the stack.
type operation struct {
	kind, commandID string
	services        []string          // selected by a start, stop or restart; nil means all
	deploymentID    string            // set only for a deploy
	images          map[string]string // image by service; set only for a deploy
}

// imageName returns the image name for a version of a service. Its suffix, such as
// "-crash", selects how package fakedocker simulates the container.
func imageName(service string, version int, broken bool) string {
	switch {
	case broken && (service == "db" || service == "proxy"):
		service += "-unhealthy"
	case broken:
		service += "-crash"
	case service == stackJob:
		service += "-job"
	}
	return fmt.Sprint(service, ":", version)
}

// deployStack deploys the last working images, with new ones for the changed
// services. The service named by broken, if any, makes the deploy fail.
func (m *machine) deployStack(changed []string, broken string) error {
	images := map[string]string{}
	for _, op := range m.operations {
		if !op.isBroken() {
			maps.Copy(images, op.images)
		}
	}
	for _, service := range stackServices {
		if images[service] == "" || slices.Contains(changed, service) {
			images[service] = imageName(service, len(m.operations), service == broken)
		}
	}
	return m.recordDeploy(simfleet.Call(m.Fleet, api.DeployApp, api.DeployAppRequest{
		App: stackApp, AppDefinition: api.AppDefinition{Compose: stackCompose, Variables: images},
	}))
}

// deployBrokenStack deploys a failing image for one service. It also updates
// the service that starts before that one, so that the agent has a change to
// roll back.
func deployBrokenStack(m *machine, s step) error {
	return m.deployStack(stackServices[max(s.variant-1, 0):s.variant+1], stackServices[s.variant])
}

func (m *machine) recordDeploy(res api.DeployAppResponse, err error) error {
	if err != nil {
		return ignoreCodes(err, api.NotFound, api.NoEarlierRevision)
	}
	app, err := simfleet.Call(m.Fleet, api.GetApp, api.AppRequest{App: stackApp})
	d, images := res.Items[0], map[string]string{}
	for name, service := range app.Spec.Services {
		images[name] = service.Image
	}
	m.operations = append(m.operations,
		operation{kind: "deploy", commandID: d.CommandID, deploymentID: d.ID, images: images})
	return err
}

// sendOperation sends a request for the stack other than a deploy.
func sendOperation[Req any](m *machine, e api.Endpoint[Req, api.AppCommands], req Req, services []string) error {
	res, err := simfleet.Call(m.Fleet, e, req)
	for _, c := range res.Items {
		m.operations = append(m.operations, operation{kind: c.Kind, commandID: c.ID, services: services})
	}
	return ignoreCodes(err, api.NotFound)
}

func changeServices(e api.Endpoint[api.ChangeAppRequest, api.AppCommands]) func(*machine, step) error {
	return func(m *machine, s step) error {
		services := selectedServices[s.variant]
		return sendOperation(m, e, api.ChangeAppRequest{App: stackApp, Services: services}, services)
	}
}

// deleteContainers deletes a service's containers directly in Docker, bypassing
// the agent.
func deleteContainers(m *machine, s step) error {
	commands, err := m.listCommands()
	busy := slices.ContainsFunc(commands, func(c api.CommandStatus) bool { return c.Result == nil })
	for _, c := range m.containers(stackServices[s.variant]) {
		m.engine.DeleteContainers(c.Config.Image)
		if busy || m.restored {
			m.imagesAllowedToRerun = append(m.imagesAllowedToRerun, c.Config.Image)
		}
	}
	return err
}

// engineOutage makes the engine unreachable for a while. Its containers keep
// running, and the scenario continues during the outage.
func engineOutage(m *machine, s step) error {
	if m.outage != nil {
		m.outage.Stop()
	}
	m.engine.SetMode(outageModes[s.variant])
	m.outage = time.AfterFunc(outageDurations[s.variant], func() { m.engine.SetMode(fakedocker.Healthy) })
	return nil
}

// containers returns the existing containers of a service.
func (m *machine) containers(service string) []fakedocker.Container {
	return slices.DeleteFunc(m.engine.Containers(), func(c fakedocker.Container) bool {
		return c.Removed || c.Config.Labels["beckon.service"] != service
	})
}
