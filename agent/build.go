package agent

import (
	"github.com/beckon-fleet/beckon/agent/internal/build"
	"github.com/beckon-fleet/beckon/agent/internal/docker"
	"github.com/beckon-fleet/beckon/agent/internal/file"
	"github.com/beckon-fleet/beckon/agent/internal/serverclient"
	"github.com/beckon-fleet/beckon/agent/internal/state"
)

// newBuilder constructs the service that builds images.
func newBuilder(
	cfg Config, dir *state.Dir, namespace string, client *serverclient.Client, engine *docker.Driver,
) *build.Builder {
	return build.New(build.Config{
		Dir: dir.Path("builds"), Namespace: namespace, Engine: engine, Registry: engine,
		Server: build.RemoteServer{Client: client}, Files: file.New(client), Log: cfg.Log,
	})
}
