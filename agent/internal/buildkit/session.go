package buildkit

import (
	"context"
	"net"
	"strings"

	control "github.com/moby/buildkit/api/services/control"
	"github.com/moby/buildkit/session"
	"github.com/moby/buildkit/session/auth"
	"github.com/moby/buildkit/session/filesync"
	"github.com/moby/buildkit/session/grpchijack"
	"github.com/moby/buildkit/session/secrets/secretsprovider"
	"github.com/tonistiigi/fsutil"
	"github.com/tonistiigi/fsutil/types"
	"google.golang.org/grpc"

	"github.com/beckon-fleet/beckon/api"
)

// startSession starts the gRPC server from which BuildKit requests the files,
// secrets and registry credentials of a build. It runs until ctx is done.
func startSession(ctx context.Context, client control.ControlClient, req Request) (id string, err error) {
	// The second argument is the session's shared key. Using the same key for related
	// builds lets BuildKit update its cached copy of the build context instead of
	// caching another copy.
	s, err := session.NewSession(ctx, req.scopeID())
	if err != nil {
		return "", err
	}
	dirs := filesync.StaticDirSource{}
	for name, dir := range map[string]string{"context": req.ContextDir, "dockerfile": req.DockerfileDir} {
		if dirs[name], err = ownedByRoot(dir); err != nil {
			return "", err
		}
	}
	s.Allow(filesync.NewFSSyncProvider(dirs))
	s.Allow(secretsprovider.FromMap(req.Secrets))
	s.Allow(&credentialServer{registries: req.Registries})

	dialed := make(chan error, 2)
	go func() {
		dialed <- s.Run(ctx, func(ctx context.Context, proto string, header map[string][]string) (net.Conn, error) {
			conn, err := grpchijack.Dialer(client)(ctx, proto, header)
			dialed <- err
			return conn, err
		})
	}()
	context.AfterFunc(ctx, func() { _ = s.Close() })
	return s.ID(), <-dialed
}

// ownedByRoot returns the files in dir without the attributes that depend on the
// builder, such as the agent's user ID and SELinux labels.
func ownedByRoot(dir string) (fsutil.FS, error) {
	files, err := fsutil.NewFS(dir)
	if err != nil {
		return nil, err
	}
	return fsutil.NewFilterFS(files, &fsutil.FilterOpt{Map: func(_ string, stat *types.Stat) fsutil.MapResult {
		stat.Uid, stat.Gid, stat.Xattrs = 0, 0, nil
		return fsutil.MapResultKeep
	}})
}

// credentialServer serves registry credentials. It leaves the token methods unimplemented,
// so the engine requests tokens itself, through its own proxy settings.
type credentialServer struct {
	auth.UnimplementedAuthServer
	registries []api.RegistryCredential
}

func (s *credentialServer) Register(server *grpc.Server) { auth.RegisterAuthServer(server, s) }

func (s *credentialServer) Credentials(
	_ context.Context, req *auth.CredentialsRequest,
) (*auth.CredentialsResponse, error) {
	host := req.Host
	if host == "registry-1.docker.io" {
		host = "docker.io"
	}
	for _, c := range s.registries {
		if strings.EqualFold(c.Host, host) {
			return &auth.CredentialsResponse{Username: c.Username, Secret: c.Password}, nil
		}
	}
	return &auth.CredentialsResponse{}, nil
}
