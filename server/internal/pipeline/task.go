package pipeline

import (
	"strconv"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/app"
	"github.com/beckon-fleet/beckon/server/internal/build"
)

// planTasks returns the tasks of a build with their contexts and inputs. contexts
// holds the build context of each built service.
func planTasks(targets app.BuildTargets, contexts map[string]api.Archive, noCache bool) ([]build.Task, error) {
	tasks, err := targets.Tasks()
	for i, task := range tasks {
		if task.MirrorOf == "" {
			tasks[i].Context = contexts[task.Service]
			tasks[i].Input = buildInput(targets.Spec, task.Service, noCache)
		}
	}
	return tasks, err
}

// buildInput returns the data that a builder receives about a service. It never
// includes the service's secret sets, and includes only those environment variables
// that have a public prefix such as VITE_ (see [api.IsPublicVariable]).
func buildInput(spec api.AppSpec, name string, noCache bool) api.BuildInput {
	service := spec.Services[name]
	in := api.BuildInput{
		Settings: service.Build.BuildSettings, PublicEnv: service.BuildEnv(),
		Secrets: map[string][]byte{}, Port: api.DefaultBuildPort, HostAccess: len(spec.HostAccess()) > 0,
	}
	in.Settings.NoCache = in.Settings.NoCache || noCache
	// A Dockerfile sets its own port, so a change of routes must not cause a rebuild.
	if in.Settings.ExplicitStrategy() != api.StrategyDockerfile {
		in.Port = listenPort(service)
	}
	for id, key := range in.Settings.Secrets {
		in.Secrets[id] = []byte(spec.SecretFiles[key].Content)
	}
	return in
}

// listenPort returns the port on which a static site or buildpacks app must listen.
func listenPort(service api.Service) int {
	if routed := service.RoutedPorts(); len(routed) > 0 {
		return routed[0]
	}
	for _, p := range service.Ports {
		if p.Protocol == "" || p.Protocol == "tcp" {
			return p.Target
		}
	}
	if port, err := strconv.ParseUint(service.Env["PORT"], 10, 16); err == nil && port > 0 {
		return int(port)
	}
	return api.DefaultBuildPort
}

// fileIDs returns the uploads that a build must retain until it ends.
func fileIDs(spec api.AppSpec, contexts map[string]api.Archive) (ids []string) {
	for _, archive := range spec.Archives() {
		ids = append(ids, archive.FileID)
	}
	for _, archive := range contexts {
		ids = append(ids, archive.FileID)
	}
	return ids
}
