package compose

import (
	"cmp"
	"maps"
	"os"
	"path"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/compose-spec/compose-go/v2/consts"
	"github.com/compose-spec/compose-go/v2/types"

	"github.com/beckon-fleet/beckon/api"
)

// buildExtension is a service's x-beckon.build.
type buildExtension struct {
	Context      upload         `yaml:"context"`
	Strategy     string         `yaml:"strategy"`
	InstallCmd   string         `yaml:"install_cmd"`
	BuildCmd     string         `yaml:"build_cmd"`
	OutputDir    string         `yaml:"output_dir"`
	SPA          any            `yaml:"spa"` // a mode or a boolean
	NodeJSImage  string         `yaml:"nodejs_image"`
	ServerImage  string         `yaml:"server_image"`
	BuilderImage string         `yaml:"builder_image"`
	Timeout      types.Duration `yaml:"timeout"`
}

// dropPulledBuilds deletes the build settings of services whose pull_policy
// selects their image instead, so that those settings and their files are not
// validated.
func (c *converter) dropPulledBuilds(services map[string]any) {
	for name, raw := range services {
		s := asMap(raw)
		switch policy, _ := s["pull_policy"].(string); {
		case s["build"] == nil, s["image"] == nil:
		case policy == "", policy == types.PullPolicyBuild, policy == types.PullPolicyNever:
		default:
			c.warn("services."+name+".build", "ignored: pull_policy is %s, so the image is pulled", policy)
			delete(s, "build")
			delete(asMap(s[extensionKey]), "build")
		}
	}
}

// build converts a service's build settings. It returns nil if there are none.
// at is the service's path in the Compose file, such as "services.web", for messages.
func (c *converter) build(at string, s types.ServiceConfig, ext *buildExtension) *api.BuildSpec {
	if s.Build == nil {
		if ext != nil {
			c.refuse(at+".x-beckon.build", "requires the build key (example: build: .)")
		}
		return nil
	}
	config, x := s.Build, deref(ext)
	b := &api.BuildSpec{
		Context: x.Context.archive(), Platforms: config.Platforms, TimeoutS: int(roundUp(x.Timeout, time.Second)),
		BuildSettings: api.BuildSettings{
			Strategy: api.BuildStrategy(x.Strategy), BuilderImage: x.BuilderImage,
			Args: config.Args.Resolve(c.env.Resolve).ToMapping(), Secrets: map[string]string{},
			Labels: config.Labels, NoCache: config.NoCache, Pull: config.Pull,
			Network: config.Network, ExtraHosts: config.ExtraHosts.AsList(":"),
			DockerfileInline: config.DockerfileInline, Target: config.Target,
			StaticSettings: api.StaticSettings{
				InstallCmd: x.InstallCmd, BuildCmd: x.BuildCmd, OutputDir: x.OutputDir,
				SPA: c.spaMode(at, x.SPA), NodeJSImage: x.NodeJSImage, ServerImage: x.ServerImage,
			},
		},
	}
	if config.Dockerfile != "" {
		b.Dockerfile = path.Clean(filepath.ToSlash(config.Dockerfile))
	}
	for _, secret := range config.Secrets {
		b.Secrets[cmp.Or(secret.Target, secret.Source)] = secret.Source
	}
	at += ".build"
	if b.Network != "" && b.Network != "default" && b.Network != "none" {
		c.refuse(at+".network", "a build cannot use the networks of its node; use default or none")
	}

	source := cmp.Or(config.Context, ".")
	if strings.HasPrefix(source, "github.com/") { // Docker's shorthand
		source = "https://" + source
	}
	switch {
	case b.Context != nil && source != ".":
		c.refuse(at+".context", "conflicts with the uploaded context; remove x-beckon.build.context")
	case b.Context != nil:
	case api.IsGitURL(source):
		b.Git = new(api.ParseGitSource(source))
	case !c.allowsLocalFiles():
		c.refuse(at+".context", "a Compose file sent directly to the API or pasted into the console "+
			"cannot build from local files; use a git URL or the CLI")
	default:
		c.addLocalContext(at, s.Name, source, b)
	}
	return b
}

func (c *converter) spaMode(at string, value any) api.SPAMode {
	switch value {
	case true:
		return api.SPAYes
	case false:
		return api.SPANo
	}
	var mode string
	c.decode(at+".x-beckon.build.spa", value, &mode)
	return api.SPAMode(mode)
}

// addLocalContext records the directory that a service is built from. A builder
// receives only that directory, so a Dockerfile outside it is inlined.
func (c *converter) addLocalContext(at, service, name string, b *api.BuildSpec) {
	dir := c.localPath(name)
	if info, err := os.Stat(dir); err != nil {
		c.fileError(at+".context", name, err)
		return
	} else if !info.IsDir() {
		c.refuse(at+".context", "%s is not a directory", name)
		return
	}
	c.contexts[service] = dir
	if b.Dockerfile == "" || b.DockerfileInline != "" {
		return
	}
	at += ".dockerfile"
	file := b.Dockerfile
	if !filepath.IsAbs(file) {
		file = filepath.Join(name, file)
	}
	if relative, err := filepath.Rel(dir, c.localPath(file)); err == nil && filepath.IsLocal(relative) {
		b.Dockerfile = filepath.ToSlash(relative)
		c.requireFile(at, file)
		return
	}
	b.Dockerfile, c.dockerfiles[service] = "", c.localPath(file)
	if c.requireFile(at, file) {
		if b.DockerfileInline, _ = c.readFile(at, file); b.DockerfileInline == "" {
			c.refuse(at, "%s is empty", file)
		}
	}
}

// shareBuilds copies a service's build settings to other services that refer to its
// image by name. With Docker Compose, those services would find the image in the
// local engine.
func (c *converter) shareBuilds(configs types.Services) {
	builtBy := map[string][]string{} // service names by image name
	for _, name := range slices.Sorted(maps.Keys(configs)) {
		if s := configs[name]; s.Build != nil {
			image := cmp.Or(s.Image, c.env[consts.ComposeProjectName]+"-"+name)
			image = strings.TrimSuffix(image, ":latest")
			builtBy[image] = append(builtBy[image], name)
		}
	}
	for name, s := range configs {
		owners := builtBy[strings.TrimSuffix(s.Image, ":latest")]
		if s.Build == nil && len(owners) == 0 && s.PullPolicy == types.PullPolicyBuild {
			c.refuse("services."+name+".pull_policy", "there is nothing to build; add the build key")
		}
		if s.Build != nil || len(owners) == 0 || s.PullPolicy == types.PullPolicyAlways {
			continue
		}
		service, owner := c.spec.Services[name], owners[0]
		service.Image, service.Build = "", c.spec.Services[owner].Build
		c.spec.Services[name] = service
		if dir, ok := c.contexts[owner]; ok {
			c.contexts[name] = dir
		}
		if file, ok := c.dockerfiles[owner]; ok {
			c.dockerfiles[name] = file
		}
		for _, other := range owners[1:] {
			if c.contexts[other] != c.contexts[owner] || !reflect.DeepEqual(c.spec.Services[other].Build, service.Build) {
				c.refuse("services."+name+".image",
					"services %q and %q build this image differently; give their images different names", owner, other)
			}
		}
	}
}

func exportBuild(b api.BuildSpec) object {
	var secrets []object
	for _, id := range slices.Sorted(maps.Keys(b.Secrets)) {
		secrets = append(secrets, object{{"source", b.Secrets[id]}, {"target", id}})
	}
	return object{
		{"context", exportOptional(b.Git, api.GitSource.String)},
		{"dockerfile", b.Dockerfile},
		{"dockerfile_inline", b.DockerfileInline},
		{"target", b.Target},
		{"args", b.Args},
		{"secrets", secrets},
		{"labels", b.Labels},
		{"no_cache", b.NoCache},
		{"pull", b.Pull},
		{"network", b.Network},
		{"extra_hosts", b.ExtraHosts},
		{"platforms", b.Platforms},
	}
}

func exportBuildExtension(b api.BuildSpec) object {
	return object{
		{"context", exportArchive(b.Context)},
		{"strategy", b.Strategy},
		{"install_cmd", b.InstallCmd},
		{"build_cmd", b.BuildCmd},
		{"output_dir", b.OutputDir},
		{"spa", b.SPA},
		{"nodejs_image", b.NodeJSImage},
		{"server_image", b.ServerImage},
		{"builder_image", b.BuilderImage},
		{"timeout", exportDuration(b.TimeoutS, time.Second)},
	}
}

func exportSource(s api.ComposeSource) object {
	return object{
		{"url", s.URL},
		{"ref", s.Ref},
		{"dir", s.Dir},
		{"files", s.Files},
		{"profiles", s.Profiles},
		{"variables", s.Variables},
	}
}
