package api

import (
	"cmp"
	"net/netip"
	"slices"
)

// HasSpec reports whether the definition describes services, rather than only a
// placement. It can do so with a spec, a Compose file, a git source or the fields of
// a single service.
func (d AppDefinition) HasSpec() bool {
	return d.Spec != nil || d.Compose != "" || d.Git != nil || d.SingleService.isSet()
}

// validate checks the definition of the app with the given name or ID. The
// server checks a Compose document when it translates it.
func (d AppDefinition) validate(app string) error {
	if err := cmp.Or(d.Placement.Validate(), d.Rollout.Validate()); err != nil {
		return err
	}
	single := d.SingleService.isSet()
	switch {
	case d.Spec != nil && d.Compose != "", single && (d.Spec != nil || d.Compose != ""):
		return Errorf(Invalid, "specify only one of spec, compose and the fields of a single service")
	case d.Git != nil && (d.Spec != nil || d.Compose != "" || single):
		return Errorf(Invalid, "git cannot be combined with spec, compose or the fields of a single service")
	case len(d.Variables) > 0 && d.Compose == "":
		return Errorf(Invalid, "variables requires compose")
	case d.HasSpec() && !isIdentifier(app, 63):
		return invalidAppName()
	case d.Spec != nil:
		return d.Spec.Validate()
	case d.Git != nil:
		var err error
		d.Git.validate(validator{prefix: "git.", err: &err})
		return err
	case single:
		_, err := d.ToSpec(app)
		return err
	}
	return nil
}

func invalidAppName() error {
	return Errorf(Invalid, "app name must be 1 to 40 lowercase letters, digits or hyphens (example: web-1)")
}

// Validate returns an [Invalid] error for the first invalid field. An empty
// placement is valid.
func (p Placement) Validate() error {
	switch {
	case p.Node != "" && len(p.Labels) > 0:
		return Errorf(Invalid, "placement must specify either node or labels, not both")
	case p.Count < 0:
		return Errorf(Invalid, "placement count must be positive")
	case p.Node != "" && p.Count > 0:
		return Errorf(Invalid, "placement must specify either node or count, not both")
	case p.Spread != "" && p.Count == 0:
		return Errorf(Invalid, "placement spread requires count")
	case p.Spread != "" && !isLabelKey(p.Spread):
		return Errorf(Invalid, "placement spread must be a label key (example: zone)")
	}
	return p.Labels.Validate()
}

// IsEmpty reports whether no selection criteria are set.
func (p Placement) IsEmpty() bool { return p.Node == "" && len(p.Labels) == 0 && p.Count == 0 }

func (s SingleService) isSet() bool { return len(nonEmptyFieldsExcept(s)) > 0 }

// ToSpec converts s into a valid spec with one service, whose name is app.
// Errors have the code [Invalid].
func (s SingleService) ToSpec(app string) (AppSpec, error) {
	if s.Build != nil && len(s.Routes) > 0 {
		s.Port = cmp.Or(s.Port, s.Routes[0].Port, DefaultBuildPort)
	}
	service := Service{
		Image: s.Image, Build: s.Build, Archive: s.Archive,
		Env: s.Env, Secrets: s.Secrets, Databases: s.Databases, Resources: s.Resources,
		Restart: cmp.Or(s.Restart, RestartUnlessStopped), MinReadyS: s.MinReadyS,
		Routes: slices.Clone(s.Routes),
	}
	for i, r := range service.Routes {
		if r.Redirect == "" {
			service.Routes[i].Port = cmp.Or(r.Port, s.Port)
		}
	}
	if len(s.Command) > 0 {
		service.Command = s.Command
	}
	switch {
	case s.Port < 0 || s.Port > 65535:
		return AppSpec{}, Errorf(Invalid, "port must be 1 to 65535, or 0 for none")
	case s.Publish != "" && s.Port == 0:
		return AppSpec{}, Errorf(Invalid, "publish requires port")
	case s.Publish != "":
		address, err := netip.ParseAddrPort(s.Publish)
		if err != nil || address.Port() == 0 {
			return AppSpec{}, Errorf(Invalid, "publish must be ADDR:PORT with an IP address (example: 0.0.0.0:8088)")
		}
		service.Ports = []Port{{Target: s.Port, Published: int(address.Port()), HostIP: address.Addr().String()}}
	case s.Port != 0 && !slices.Contains(service.RoutedPorts(), s.Port):
		service.Ports = []Port{{Target: s.Port, HostIP: "127.0.0.1"}}
	}
	spec := AppSpec{Services: map[string]Service{app: service}}.Clone()
	return spec, spec.Validate()
}

func (p ConflictPolicy) validate() error { return oneOf("file_conflicts", p, PreferLocal, PreferNode) }

// validateAppNames checks the list of apps that a token or secret set is limited to.
func validateAppNames(field string, names []string) (err error) {
	v := validator{err: &err}
	v.check(len(names) <= 100, field, "at most 100 apps are allowed")
	for _, name := range names {
		v.check(ValidName(name), field, "invalid app name %q (example: web-1)", Truncate(name, 50))
	}
	return err
}
