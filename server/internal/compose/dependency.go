package compose

import (
	"cmp"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/beckon-fleet/beckon/api"
)

// dependencies converts a service's depends_on. at is the path of that key in the
// Compose file, for error messages.
func (c *converter) dependencies(at string, configs types.DependsOnConfig) map[string]api.Dependency {
	dependencies := map[string]api.Dependency{}
	for name, d := range configs {
		if c.disabled[name] {
			if d.Required {
				c.refuse(at+"."+name, "the service is disabled; enable its profile or set required: false")
			}
			continue
		}
		if !d.Required && d.Condition != types.ServiceConditionStarted {
			c.warn(at+"."+name, "required: false is ignored because the service is enabled; "+
				"the deploy fails if that service fails")
		}
		dependencies[name] = api.Dependency{
			Condition: api.DependencyCondition(d.Condition), Restart: d.Restart,
		}
	}
	return dependencies
}

// addDependency makes the service named from depend on the service named to, unless
// that is already declared. It reports whether the service named to exists.
func (c *converter) addDependency(at, from, to string, d api.Dependency) bool {
	if _, ok := c.spec.Services[to]; !ok {
		c.refuse(at, "service %q is not defined or not enabled", to)
		return false
	}
	if _, ok := c.spec.Services[from].DependsOn[to]; !ok {
		c.spec.Services[from].DependsOn[to] = d
	}
	return true
}

type networkAlias struct{ network, alias string }

// addLinks turns links into dependencies and network aliases. Unlike a link, an
// alias is visible to a whole network, so the owners map records which service
// each alias refers to.
func (c *converter) addLinks(s types.ServiceConfig, owners map[networkAlias]string) {
	at := "services." + s.Name + ".links"
	if len(s.Links)*len(s.Networks) > maxListItems { // each pair can create an alias
		c.refuse(at, "too many links for this many networks; use service names or network aliases")
		return
	}
	for _, link := range s.Links {
		name, alias, _ := strings.Cut(link, ":")
		if !c.addDependency(at, s.Name, name, api.Dependency{Restart: true}) {
			continue
		}
		target, shared := c.spec.Services[name], false
		for key := range c.spec.Services[s.Name].Attachments() {
			attachment, ok := target.Attachments()[key]
			shared = shared || ok
			if !ok || alias == "" || alias == name {
				continue
			}
			id := networkAlias{key, alias}
			owners[id] = cmp.Or(owners[id], name)
			other, exists := c.spec.Services[alias]
			if _, attached := other.Attachments()[key]; exists && attached || owners[id] != name {
				c.refuse(at, "alias %q refers to two services on network %s; rename it", alias, key)
			}
			attachment.Aliases = append(attachment.Aliases, alias)
			target.Networks[key] = attachment
		}
		if !shared {
			c.refuse(at, "service %q shares none of the app's networks with this one", name)
		}
	}
}

// addVolumesFrom copies the mounts that other services declare.
func (c *converter) addVolumesFrom(s types.ServiceConfig, all types.Services) {
	const remedy = "mount a named volume in both services instead"
	at := "services." + s.Name + ".volumes_from"
	service := c.spec.Services[s.Name]
	taken := map[string]bool{}
	for _, m := range service.Mounts {
		taken[m.Target] = true
	}
	// Later entries take precedence.
	for i := len(s.VolumesFrom) - 1; i >= 0; i-- {
		name, mode, _ := strings.Cut(s.VolumesFrom[i], ":")
		if mode != "" && mode != "ro" && mode != "rw" {
			c.refuse(at, "only SERVICE, SERVICE:ro and SERVICE:rw are supported")
			continue
		}
		if !c.addDependency(at, s.Name, name, api.Dependency{}) {
			continue
		}
		if len(all[name].Volumes) == 0 || len(all[name].VolumesFrom) > 0 {
			c.refuse(at, "service %q does not declare all of its volumes itself; %s", name, remedy)
			continue
		}
		c.warn(at, "volumes that only the image of %q declares are not shared", name)
		for _, m := range c.spec.Services[name].Mounts {
			if m.Type == api.MountTmpfs || taken[m.Target] {
				continue
			}
			if m.Source == "" {
				c.refuse(at, "service %q has an anonymous volume; %s", name, remedy)
			}
			m.ReadOnly, taken[m.Target] = m.ReadOnly || mode == "ro", true
			service.Mounts = append(service.Mounts, m)
		}
	}
	c.spec.Services[s.Name] = service
}
