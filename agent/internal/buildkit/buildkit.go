// Package buildkit builds Dockerfiles with the BuildKit instance inside Docker
// Engine 20.10 and later, and limits the size of the cache that they create.
//
// Like docker buildx, it uses BuildKit's gRPC API. The engine's POST /build
// would discard the cgroup parent, which is needed to limit a build's memory.
package buildkit

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"time"

	control "github.com/moby/buildkit/api/services/control"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/beckon-fleet/beckon/api"
)

const (
	maxMessageBytes = 64 << 20
	// statusTimeout is how long progress may keep arriving after a build ends.
	statusTimeout = 5 * time.Second
)

// ErrFrontendUnavailable means that the engine could not download
// [Request.Frontend], so no instruction has run.
var ErrFrontendUnavailable = errors.New("the Dockerfile frontend could not be downloaded")

// Engine is a Docker engine.
type Engine interface {
	// DialGRPC returns a connection to the engine's gRPC server.
	DialGRPC(ctx context.Context) (net.Conn, error)
}

// Request describes a build.
type Request struct {
	// Scope names the owner of the build's cache. Builds with different scopes
	// share neither cache mounts nor the results of RUN instructions.
	Scope string
	// ContextDir holds the build context. Symlinks in it are not followed.
	ContextDir string
	// DockerfileDir holds Dockerfile and, optionally, Dockerfile.dockerignore,
	// which takes precedence over the context's .dockerignore.
	DockerfileDir string
	Tag           string // local name of the resulting image
	Platform      string // such as linux/amd64
	CgroupParent  string // cgroup for RUN instructions; ignored before Engine 23
	// Frontend is the fully qualified name of the image that interprets the
	// Dockerfile, or empty for the engine's built-in frontend. The Dockerfile's
	// syntax directive has no effect.
	Frontend string
	// Settings supplies Args, Labels, Target, NoCache, Pull, Network and
	// ExtraHosts.
	Settings   api.BuildSettings
	Secrets    map[string][]byte // by ID
	Registries []api.RegistryCredential
	Log        io.Writer // receives the progress as plain text
}

// Result describes a successful build.
type Result struct {
	// RanCommands is true if a RUN instruction was executed and not cached.
	RanCommands bool
}

// Build builds an image and stores it in the engine as req.Tag. If a step fails,
// the error names it and the log ends with its output. When ctx is done, the
// engine kills the running step, possibly just after Build returns.
func Build(ctx context.Context, engine Engine, req Request) (Result, error) {
	attrs, err := req.frontendAttrs()
	if err != nil {
		return Result{}, err
	}
	conn, err := connect(engine)
	if err != nil {
		return Result{}, err
	}
	defer conn.Close()
	client := control.NewControlClient(conn)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	sessionID, err := startSession(ctx, client, req)
	if err != nil {
		return Result{}, fmt.Errorf("start a BuildKit session: %s", status.Convert(err).Message())
	}

	// Engines before 26 support only the deprecated fields, and newer engines ignore
	// them if Exporters is set.
	exporter := &control.Exporter{Type: "moby", Attrs: map[string]string{"name": req.Tag}}
	frontend := "dockerfile.v0"
	if req.Frontend != "" {
		frontend, attrs["source"] = "gateway.v0", req.Frontend
	}
	p := newProgress(req.Log)
	err = solve(ctx, client, p, &control.SolveRequest{
		Ref: rand.Text(), Session: sessionID, Frontend: frontend, FrontendAttrs: attrs,
		Exporters: []*control.Exporter{exporter}, Cache: &control.CacheOptions{},
		ExporterDeprecated: exporter.Type, ExporterAttrsDeprecated: exporter.Attrs,
	})
	stepErr := p.finish()
	switch {
	case err == nil:
		return Result{RanCommands: p.ranCommands}, nil
	case ctx.Err() != nil:
		return Result{}, ctx.Err()
	case req.Frontend != "" && p.failedToDownload(req.Frontend):
		return Result{}, ErrFrontendUnavailable
	case stepErr != nil:
		return Result{}, stepErr
	case status.Code(err) == codes.Unavailable:
		return Result{}, fmt.Errorf("lost the connection to the Docker engine: check its logs (%s)",
			status.Convert(err).Message())
	}
	return Result{}, errors.New(status.Convert(err).Message())
}

func connect(engine Engine) (*grpc.ClientConn, error) {
	return grpc.NewClient("passthrough:///docker",
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxMessageBytes)),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return engine.DialGRPC(ctx)
		}))
}

// solve runs a build and passes its status updates to p.
func solve(ctx context.Context, client control.ControlClient, p *progress, req *control.SolveRequest) error {
	statusCtx, stop := context.WithCancel(ctx)
	defer stop()
	done := make(chan struct{})
	go func() {
		defer close(done)
		stream, err := client.Status(statusCtx, &control.StatusRequest{Ref: req.Ref})
		for err == nil { // the error is dropped, because Solve reports the same failure
			var update *control.StatusResponse
			if update, err = stream.Recv(); err == nil {
				p.update(update)
			}
		}
	}()
	_, err := client.Solve(ctx, req)
	defer time.AfterFunc(statusTimeout, stop).Stop()
	<-done
	return err
}

// scopeID returns a stable identifier of the scope that is valid as a host name.
func (r Request) scopeID() string {
	sum := sha256.Sum256([]byte(r.Scope))
	return fmt.Sprintf("build-%x", sum[:12])
}

// frontendAttrs returns the options of the Dockerfile frontend. They request no
// attestations, which would differ from build to build.
func (r Request) frontendAttrs() (map[string]string, error) {
	s := r.Settings
	attrs := map[string]string{
		"platform": r.Platform, "target": s.Target, "cgroup-parent": r.CgroupParent,
		"image-resolve-mode": "local",
		// If this is present, even empty, a frontend ignores the syntax directive.
		"cmdline": r.Frontend,
		// The host name is part of the cache key of RUN, but secrets and cache mounts
		// are not. Without a host name per scope, a build could reuse a layer that was
		// derived from the secrets or cache mounts of another scope.
		"hostname":                          r.scopeID(),
		"build-arg:BUILDKIT_CACHE_MOUNT_NS": r.scopeID(),
	}
	for name, value := range s.Args {
		switch name {
		case "BUILDKIT_CACHE_MOUNT_NS", "BUILDKIT_SANDBOX_HOSTNAME", "BUILDKIT_SYNTAX", "BUILDKIT_MULTI_PLATFORM":
			return nil, fmt.Errorf("the build argument %s is reserved: remove it", name)
		}
		if strings.HasPrefix(name, "BUILDKIT_ATTEST_") {
			return nil, fmt.Errorf("attestations are not supported: remove the build argument %s", name)
		}
		attrs["build-arg:"+name] = value
	}
	for name, value := range s.Labels {
		attrs["label:"+name] = value
	}
	if s.NoCache {
		attrs["no-cache"] = ""
	}
	if s.Pull {
		attrs["image-resolve-mode"] = "pull"
	}
	if s.Network == "none" {
		attrs["force-network-mode"] = "none"
	}
	var hosts []string
	for _, entry := range s.ExtraHosts {
		host, address, _ := strings.Cut(entry, ":")
		ip, err := netip.ParseAddr(strings.Trim(address, "[]"))
		if err != nil || host == "" || strings.ContainsAny(host, `,=" `) {
			return nil, fmt.Errorf("invalid extra_hosts entry %q (example: db.example.com:10.0.0.5)", entry)
		}
		hosts = append(hosts, host+"="+ip.String())
	}
	attrs["add-hosts"] = strings.Join(hosts, ",")
	return attrs, nil
}
