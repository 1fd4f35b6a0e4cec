package api

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strings"
	"time"
)

// BuildSpec describes how to build a service's image. Exactly one of context and
// git must be set. Build settings are sent only to the nodes that build the image.
// See PROTOCOL.md, "Builds".
type BuildSpec struct {
	// Archive of the source directory, uploaded by [PutFile] with encrypt=true.
	Context *Archive `json:"context,omitempty"`
	// Repository that the server fetches on each deploy.
	Git *GitSource `json:"git,omitempty"`
	// Platforms to build for, such as linux/arm64, in addition to those of the
	// nodes that the placement selects.
	Platforms []string `json:"platforms,omitempty" limit:"..8"`
	// Seconds allowed for building and pushing the image. Default: 1800.
	TimeoutS int `json:"timeout_s,omitempty" limit:"0..14400"`
	BuildSettings
}

// BuildSettings tells a builder how to turn a source directory into an image.
type BuildSettings struct {
	// Default: the strategy that the other settings imply, or else the one that
	// the builder detects from the files.
	Strategy BuildStrategy `json:"strategy,omitempty"`
	// Build arguments or, for static sites and buildpacks, environment variables
	// of the build. They can appear in logs and in the image.
	Args map[string]string `json:"args,omitempty"`
	// Secrets for RUN --mount=type=secret. Maps each secret ID to a key of the app's
	// secret_files.
	Secrets map[string]string `json:"secrets,omitempty"`
	// Labels to add to the image.
	Labels map[string]string `json:"labels,omitempty"`
	// Do not use cached layers or the image of an earlier build.
	NoCache bool `json:"no_cache,omitempty"`
	// Pull base images even if the builder has them.
	Pull bool `json:"pull,omitempty"`
	// Network of the build's containers: default or none.
	Network string `json:"network,omitempty"`
	// Entries of the form HOST:IP.
	ExtraHosts []string `json:"extra_hosts,omitempty"`

	// Path of the Dockerfile in the source directory. Default: Dockerfile.
	Dockerfile string `json:"dockerfile,omitempty"`
	// Content of the Dockerfile, instead of a path.
	DockerfileInline string `json:"dockerfile_inline,omitempty"`
	// Dockerfile stage to build. Default: the last one.
	Target string `json:"target,omitempty"`

	StaticSettings
	// Cloud Native Buildpacks builder image. Default: heroku/builder:24.
	BuilderImage string `json:"builder_image,omitempty" limit:"..255"`
}

// StaticSettings configures the build of a static site. Omitted settings are
// detected from the source.
type StaticSettings struct {
	// Shell command that installs dependencies, such as `npm ci`.
	InstallCmd string `json:"install_cmd,omitempty" limit:"..1000"`
	// Shell command that builds the site, such as `npm run build`.
	BuildCmd string `json:"build_cmd,omitempty" limit:"..1000"`
	// Directory to serve, relative to the source directory.
	OutputDir string `json:"output_dir,omitempty" limit:"..255"`
	// Whether to serve index.html for unknown paths. Default: auto.
	SPA SPAMode `json:"spa,omitempty"`
	// Image in which the commands run. Default: node:lts.
	NodeJSImage string `json:"nodejs_image,omitempty" limit:"..255"`
	// nginx image that serves the site. Default: nginx:stable-alpine.
	ServerImage string `json:"server_image,omitempty" limit:"..255"`
}

// Build defaults and limits.
const (
	DefaultNodeJSImage  = "node:lts"            // see [StaticSettings.NodeJSImage]
	DefaultServerImage  = "nginx:stable-alpine" // see [StaticSettings.ServerImage]
	DefaultBuilderImage = "heroku/builder:24"   // see [BuildSettings.BuilderImage]
	// DefaultBuildPort is the port that a static site or buildpacks app listens on by
	// default. A route's port, a published TCP port or the PORT environment variable
	// in the service's spec overrides it.
	DefaultBuildPort    = 8080
	DefaultBuildTimeout = 30 * time.Minute // see [BuildSpec.TimeoutS]
	MaxBuildTimeout     = 4 * time.Hour    // see [BuildSpec.TimeoutS]
)

// FeatureStaticSites means that a node can build a site from [StaticSettings].
const FeatureStaticSites = "static-sites"

// BuildStrategy is a method of building an image.
type BuildStrategy string

// Build strategies.
const (
	StrategyDockerfile BuildStrategy = "dockerfile" // build a Dockerfile with BuildKit
	StrategyStatic     BuildStrategy = "static"     // build a site with Node.js and serve it with nginx
	StrategyBuildpacks BuildStrategy = "buildpacks" // run Cloud Native Buildpacks (experimental)
)

// SPAMode determines whether a static site is a single-page application.
type SPAMode string

// SPA modes.
const (
	SPAAuto SPAMode = "auto" // detect it from the built site
	SPAYes  SPAMode = "yes"  // serve index.html for unknown paths
	SPANo   SPAMode = "no"   // return 404 for unknown paths
)

// ExplicitStrategy returns the strategy that the settings name or imply, or "" if
// the builder must detect it.
func (s BuildSettings) ExplicitStrategy() BuildStrategy {
	return cmp.Or(append([]BuildStrategy{s.Strategy}, s.impliedStrategies()...)...)
}

func (s BuildSettings) impliedStrategies() (strategies []BuildStrategy) {
	if s.Dockerfile != "" || s.DockerfileInline != "" || s.Target != "" {
		strategies = append(strategies, StrategyDockerfile)
	}
	if s.StaticSettings != (StaticSettings{}) {
		strategies = append(strategies, StrategyStatic)
	}
	if s.BuilderImage != "" {
		strategies = append(strategies, StrategyBuildpacks)
	}
	return strategies
}

// Timeout returns the time allowed for building and pushing the image.
func (b BuildSpec) Timeout() time.Duration {
	return cmp.Or(time.Duration(b.TimeoutS)*time.Second, DefaultBuildTimeout)
}

func (b *BuildSpec) validate(v validator, spec AppSpec) {
	if b == nil {
		return
	}
	v.check((b.Context == nil) != (b.Git == nil), "context", "specify either an uploaded context or a git repository")
	b.Context.validate(v.at("context"))
	b.Git.validate(v.at("git"))
	v.check(len(b.Platforms) <= 8, "platforms", "at most 8 are allowed")
	for _, platform := range b.Platforms {
		v.buildPlatform("platforms", platform)
	}
	v.inRange("timeout_s", b.TimeoutS, 0, int(MaxBuildTimeout/time.Second))
	b.BuildSettings.validate(v)
	for id, key := range sortedMap(b.Secrets) {
		_, ok := spec.SecretFiles[key]
		v.check(ok, "secrets."+id, "secret %q is not defined", Truncate(key, 140))
	}
}

func (s BuildSettings) validate(v validator) {
	v.oneOf("strategy", string(s.Strategy), "dockerfile", "static", "buildpacks")
	for _, implied := range s.impliedStrategies() {
		v.check(implied == s.ExplicitStrategy(), "strategy",
			"settings of the %s strategy cannot be used with the %s strategy", implied, s.ExplicitStrategy())
	}
	v.env("args", s.Args)
	v.env("labels", s.Labels)
	validateKeys(v, "secrets", s.Secrets)
	v.oneOf("network", s.Network, "default", "none")
	for _, entry := range s.ExtraHosts {
		v.check(isSingleLine(entry) && strings.Contains(entry, ":"), "extra_hosts", "each entry must be HOST:IP")
	}
	v.check(s.Dockerfile == "" || isRelativePath(s.Dockerfile), "dockerfile", relativePathMessage)
	v.check(s.Dockerfile == "" || s.DockerfileInline == "", "dockerfile", "cannot be combined with dockerfile_inline")
	v.text("dockerfile_inline", s.DockerfileInline)
	v.check(s.Target == "" || isKey(s.Target, 128), "target", "use 1 to 128 letters, digits, -, _ or .")
	s.StaticSettings.validate(v)
	v.optionalImage("builder_image", s.BuilderImage)
}

func (s StaticSettings) validate(v validator) {
	const commandMessage = "must be a single line of at most 1000 bytes"
	v.check(len(s.InstallCmd) <= 1000 && isSingleLine(s.InstallCmd), "install_cmd", commandMessage)
	v.check(len(s.BuildCmd) <= 1000 && isSingleLine(s.BuildCmd), "build_cmd", commandMessage)
	v.check(len(s.OutputDir) <= 255 && isSingleLine(s.OutputDir) && isRelativePath(path.Clean(s.OutputDir)),
		"output_dir", "must be a relative path of at most 255 bytes inside the source directory (example: dist)")
	v.oneOf("spa", string(s.SPA), "auto", "yes", "no")
	v.optionalImage("nodejs_image", s.NodeJSImage)
	v.optionalImage("server_image", s.ServerImage)
}

func (v validator) optionalImage(field, image string) {
	v.check(image == "" || imagePattern.MatchString(image) && !strings.Contains(image, ".."),
		field, "must be an image reference of at most 255 characters (example: registry/name:tag)")
}

func (v validator) buildPlatform(field, platform string) {
	v.check(platformPattern.MatchString(platform) && strings.HasPrefix(platform, "linux/"),
		field, "must be linux/ARCH[/VARIANT] (example: linux/arm64)")
}

func (b *BuildSpec) redact() *BuildSpec {
	if b == nil {
		return nil
	}
	return &BuildSpec{
		Context: b.Context, Git: b.Git, Platforms: b.Platforms, TimeoutS: b.TimeoutS,
		BuildSettings: BuildSettings{
			Strategy: b.Strategy, Args: keysOnly(b.Args), Secrets: b.Secrets, NoCache: b.NoCache, Pull: b.Pull,
			Network: b.Network, Dockerfile: b.Dockerfile, Target: b.Target, BuilderImage: b.BuilderImage,
			StaticSettings: StaticSettings{
				OutputDir: b.OutputDir, SPA: b.SPA, NodeJSImage: b.NodeJSImage, ServerImage: b.ServerImage,
			},
		},
	}
}

// IsPublicVariable reports whether an environment variable is meant to be compiled
// into a static site, where every visitor can read it.
func IsPublicVariable(name string) bool {
	prefixes := []string{"VITE_", "REACT_APP_", "NEXT_PUBLIC_", "PUBLIC_", "GATSBY_"}
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

// PublicEnv returns the variables of env for which [IsPublicVariable] is true.
func PublicEnv(env map[string]string) map[string]string {
	public := maps.Clone(env)
	maps.DeleteFunc(public, func(name, _ string) bool { return !IsPublicVariable(name) })
	return public
}

// BuildEnv returns the service's environment variables that its build may compile
// into the image. These are the public variables if the strategy is static or
// has not been detected yet. Other strategies get none.
func (s Service) BuildEnv() map[string]string {
	if s.Build == nil || cmp.Or(s.Build.ExplicitStrategy(), StrategyStatic) != StrategyStatic {
		return nil
	}
	return PublicEnv(s.Env)
}

// NeedsBuild reports whether deploying the spec starts with a [Build].
func (s AppSpec) NeedsBuild() bool {
	for _, service := range s.Services {
		if service.Build != nil {
			return true
		}
	}
	return s.Mirror
}

// Mirrors reports whether a deploy copies a service's image into the built-in
// registry. Images that are already there, or that nodes never pull, are not copied.
func (s AppSpec) Mirrors(name string) bool {
	service := s.Services[name]
	return s.Mirror && service.Image != "" && !IsInternalImage(service.Image) && service.PullPolicy != PullNever
}

// ProducesImage reports whether a deploy builds or mirrors a service's image.
func (s AppSpec) ProducesImage(name string) bool {
	return s.Services[name].Build != nil || s.Mirrors(name)
}

// ForNodes returns a copy of the spec as nodes receive it. images maps service names
// to their built or mirrored images. The copy omits the build settings, the source
// repository, and any secret files that only builds use.
func (s AppSpec) ForNodes(images map[string]string) AppSpec {
	s = s.Clone()
	s.Mirror, s.Source = false, nil
	buildOnly := map[string]bool{}
	for name, service := range s.Services {
		if service.Build != nil {
			for _, key := range service.Build.Secrets {
				buildOnly[key] = true
			}
		}
		if image, ok := images[name]; ok {
			service.Image, service.PullPolicy = image, ""
		}
		service.Build = nil
		s.Services[name] = service
	}
	for _, service := range s.Services {
		for _, m := range service.Mounts {
			if m.Type == MountSecret {
				delete(buildOnly, m.Source)
			}
		}
	}
	maps.DeleteFunc(s.SecretFiles, func(key string, _ InlineFile) bool { return buildOnly[key] })
	return s
}

// UsesRegistry reports whether nodes pull any of the spec's images from the
// built-in registry.
func (s AppSpec) UsesRegistry() bool {
	for _, service := range s.Services {
		if IsInternalImage(service.Image) {
			return true
		}
	}
	return s.NeedsBuild()
}
