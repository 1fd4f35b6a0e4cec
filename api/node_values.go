package api

import "strings"

// ResolveNodeEnv returns the values that the services' NodeEnv settings
// (x-beckon.node_env) need from a node, or nil if there are none. The keys are
// "id", "name" or "labels.KEY", as in NodeEnv. It also works on a redacted spec. It
// returns an [Invalid] error if the node lacks a required label.
func (s AppSpec) ResolveNodeEnv(id, name string, labels Labels) (map[string]string, error) {
	if !s.usesNodeValues() {
		return nil, nil
	}
	values := map[string]string{}
	for serviceName, service := range sortedMap(s.Services) {
		for variable, source := range sortedMap(service.NodeEnv) {
			switch source {
			case "id":
				values[source] = id
			case "name":
				values[source] = name
			default:
				key := strings.TrimPrefix(source, "labels.")
				value, ok := labels[key]
				if !ok {
					return nil, Errorf(Invalid, "label %s is missing; service %s needs it for %s",
						key, serviceName, variable)
				}
				values[source] = value
			}
		}
	}
	return values, nil
}

func (s AppSpec) usesNodeValues() bool {
	for _, service := range s.Services {
		if len(service.NodeEnv) > 0 {
			return true
		}
	}
	return false
}

// withNodeValues returns a copy of the spec in which each NodeEnv entry has become
// an ordinary environment variable.
func (s AppSpec) withNodeValues(values map[string]string) (_ AppSpec, err error) {
	v := validator{err: &err}
	s = s.Clone()
	for name, service := range sortedMap(s.Services) {
		for variable, source := range sortedMap(service.NodeEnv) {
			value, ok := values[source]
			v.check(ok, "node_values", "%s is missing; service %s needs it for %s", source, name, variable)
			v.text("node_values."+source, value)
			if service.Env == nil {
				service.Env = map[string]string{}
			}
			service.Env[variable] = value
		}
		service.NodeEnv = nil
		s.Services[name] = service
	}
	return s, err
}

func (s Service) validateNodeEnv(v validator) {
	v.check(len(s.NodeEnv) <= 64, "node_env", "at most 64 variables are allowed")
	v.env("node_env", s.NodeEnv)
	for variable, source := range sortedMap(s.NodeEnv) {
		key, isLabel := strings.CutPrefix(source, "labels.")
		v.check(source == "id" || source == "name" || isLabel && isLabelKey(key),
			"node_env."+variable, "must be name, id or labels.KEY (example: labels.site)")
	}
}
