package compose

import (
	"maps"
	"path"
	"strings"

	"github.com/compose-spec/compose-go/v2/consts"
	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/schema"
	"github.com/compose-spec/compose-go/v2/types"
	"github.com/compose-spec/compose-go/v2/validation"

	"github.com/beckon-fleet/beckon/api"
)

// converter turns a model (the parsed Compose files, as nested maps) into a
// [Project].
type converter struct {
	*report // collects problems and warnings

	env types.Mapping
	// dir is the absolute project directory, or "" in [LoadDocument].
	dir          string
	allowMissing bool
	repository   *repository // nil unless the project is in an untrusted checkout

	spec        api.AppSpec
	disabled    map[string]bool // services whose profiles are not enabled
	sources     []localSource
	contexts    map[string]string // see [Project.Contexts]
	dockerfiles map[string]string // see [Project.Dockerfiles]
	inlineBytes int               // total size of the configs and secrets read so far
}

// allowsLocalFiles reports whether the project may refer to local files.
func (c *converter) allowsLocalFiles() bool { return c.dir != "" }

// convert builds a project from model, which it modifies. The result is usable
// only if no problem was reported.
func (c *converter) convert(model map[string]any, profiles []string) *Project {
	services := asMap(model["services"])
	private := c.privateFiles(model) // including those of disabled services
	c.selectProfiles(services, profiles)
	if len(services) == 0 || len(services) > api.MaxServices {
		c.refuse("services", "an app needs 1 to %d services; found %d, and %d in disabled profiles",
			api.MaxServices, len(services), len(c.disabled))
	}
	c.dropPulledBuilds(services)
	c.checkKeys(model, "", "")
	if len(services) > api.MaxServices || !c.checkTypes(model) {
		return nil
	}

	var ext projectExtension
	c.decode(extensionKey, model[extensionKey], &ext)
	c.contexts, c.dockerfiles = map[string]string{}, map[string]string{}
	c.spec = api.AppSpec{
		Services: map[string]api.Service{}, Files: map[string]api.FileSource{},
		Mirror: deref(ext.Mirror), Source: ext.Source.composeSource(),
	}
	for key, u := range ext.Files {
		c.spec.Files[path.Clean(key)] = api.FileSource{Archive: u.archive(), SingleFile: u.SingleFile}
	}
	c.convertServices(services)
	c.spec.Volumes = c.volumes(model["volumes"])
	c.spec.Networks = c.networks(model["networks"])
	c.spec.Configs = c.inlineFiles("configs", api.MountConfig, model)
	c.spec.SecretFiles = c.inlineFiles("secrets", api.MountSecret, model)
	p := &Project{
		Name:         AppName(c.env[consts.ComposeProjectName]),
		Placement:    c.placement(ext.Placement),
		Rollout:      c.rollout(ext.Rollout),
		Uploads:      c.resolveBindSources(),
		Contexts:     c.contexts,
		Dockerfiles:  c.dockerfiles,
		PrivateFiles: private,
		Mirror:       ext.Mirror,
	}
	if p.Name == "" {
		c.refuse("name", "the project has no usable name; set this key or specify an app name")
	}
	// After a problem the spec is incomplete, so validating it would report misleading
	// errors.
	if len(c.problems) == 0 {
		p.Spec = Normalize(c.spec)
		c.validate(p)
	}
	return p
}

// selectProfiles deletes the services that are not enabled, so that their keys and
// files are not validated.
func (c *converter) selectProfiles(services map[string]any, profiles []string) {
	if len(profiles) == 0 {
		profiles = splitList(c.env[consts.ComposeProfiles])
	}
	if len(profiles) > maxListItems { // limits the cost of matching them against every service
		c.refuse("profiles", "at most %d profiles can be enabled", maxListItems)
		return
	}
	c.disabled = map[string]bool{}
	for name, raw := range services {
		var s types.ServiceConfig
		ok := c.decode("services."+name+".profiles", asMap(raw)["profiles"], &s.Profiles)
		if ok && !s.HasProfile(profiles) {
			c.disabled[name] = true
			delete(services, name)
		}
	}
}

// checkTypes reports whether the model matches the Compose schema. It checks
// each service separately, because compose-go reports one error per call.
func (c *converter) checkTypes(model map[string]any) bool {
	rest := maps.Clone(model)
	parts := []map[string]any{rest}
	for name, service := range asMap(model["services"]) {
		delete(rest, "services")
		parts = append(parts, map[string]any{"services": map[string]any{name: service}})
	}
	before := len(c.problems)
	for _, part := range parts {
		err := schema.Validate(part)
		if err == nil {
			// compose-go would reject a config or secret that has only Beckon's
			// keep_existing extension, so inlineFile validates them instead.
			delete(part, "configs")
			delete(part, "secrets")
			err = validation.Validate(part)
		}
		if err != nil {
			c.problems = append(c.problems, err.Error())
		}
	}
	return len(c.problems) == before
}

// decode stores a parsed YAML value in target and reports whether it succeeded.
// Here and throughout the package, at is the key path to show in messages, such
// as "services.web.ports".
func (c *converter) decode(at string, value, target any) bool {
	_, err := catchPanic(func() (any, error) { return nil, loader.Transform(value, target) })
	if err != nil {
		// The decoder returns a heading, a blank line and a line for each field.
		parts := strings.SplitN(err.Error(), "\n\n", 2)
		for line := range strings.SplitSeq(parts[len(parts)-1], "\n") {
			c.refuse(at, "%s", strings.TrimPrefix(line, "'' "))
		}
	}
	return err == nil
}

func (c *converter) volumes(raw any) map[string]api.VolumeSpec {
	var configs types.Volumes
	c.decode("volumes", raw, &configs)
	volumes := map[string]api.VolumeSpec{}
	for key, v := range configs {
		if strings.Contains(v.DriverOpts["o"], "bind") && !path.IsAbs(v.DriverOpts["device"]) {
			c.refuse("volumes."+key+".driver_opts.device",
				"must be an absolute path on the node; to upload a directory, use a bind mount")
		}
		volumes[key] = api.VolumeSpec{
			Name: v.Name, External: bool(v.External),
			Driver: v.Driver, DriverOpts: v.DriverOpts, Labels: v.Labels,
		}
	}
	return volumes
}

func (c *converter) networks(raw any) map[string]api.NetworkSpec {
	var configs types.Networks
	c.decode("networks", raw, &configs)
	networks := map[string]api.NetworkSpec{}
	for key, n := range configs {
		network := api.NetworkSpec{
			Name: n.Name, External: bool(n.External),
			Driver: n.Driver, DriverOpts: n.DriverOpts, Labels: n.Labels,
			Internal: n.Internal, Attachable: n.Attachable, EnableIPv6: deref(n.EnableIPv6),
		}
		for _, pool := range n.Ipam.Config {
			network.Subnets = append(network.Subnets, api.Subnet{
				CIDR: pool.Subnet, Gateway: pool.Gateway, IPRange: pool.IPRange,
				AuxAddresses: pool.AuxiliaryAddresses,
			})
		}
		networks[key] = network
	}
	return networks
}

// deref returns *p, or the zero value if p is nil.
func deref[T any](p *T) (value T) {
	if p != nil {
		return *p
	}
	return value
}
