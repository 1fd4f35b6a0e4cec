package app

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/deployment"
	"github.com/beckon-fleet/beckon/server/internal/revision"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// UpdateEnv implements [api.UpdateAppEnv]. The new revision is based on the newest
// one that has not failed. It returns [api.Invalid] if the app has undeployed changes,
// which it would otherwise have to either deploy or discard.
func (s *Service) UpdateEnv(ctx context.Context, req api.UpdateAppEnvRequest) (api.DeployAppResponse, error) {
	return s.deploy(ctx, req.WriteOptions, func(tx *store.Tx) (draft, error) {
		a, history, err := findWithHistory(tx, req.App)
		if err != nil {
			return draft{}, err
		}
		if a.specChanged || len(history) == 0 {
			return draft{}, cmp.Or[error](authorizeChange(tx, a), api.Errorf(api.Invalid,
				"app %s has changes that are not deployed; run `beckon deploy %[1]s` first", a.Name))
		}
		base, warnings, err := baseRevisionForEnvChange(tx, a, history)
		if err != nil {
			return draft{}, err
		}
		d, err := s.draftRevision(tx, a, base)
		if err != nil {
			return d, err
		}
		d.warnings, d.updatesApp, d.envBaseRevision = append(d.warnings, warnings...), true, base.Number
		before := maps.Clone(d.Spec.Services)
		if err := editEnv(a.Name, d.Spec, req); err != nil {
			return d, err
		}
		d.warnings = append(d.warnings, envWarnings(a.Name, before, d.Spec)...)
		return d, nil
	})
}

// envWarnings explains why a change of variables may not have the intended effect.
func envWarnings(appName string, before map[string]api.Service, after api.AppSpec) (warnings []string) {
	for _, name := range after.ServiceNames() {
		if !maps.Equal(before[name].BuildEnv(), after.Services[name].BuildEnv()) {
			warnings = append(warnings, fmt.Sprintf(
				"service %s was not rebuilt; if it is a static site, its public variables are part of the image, "+
					"so run `beckon deploy %s` to apply them", name, appName))
		}
	}
	if after.Source != nil {
		warnings = append(warnings, fmt.Sprintf(
			"the next deploy from %s replaces this change; make it in the repository to keep it", after.Source.URL))
	}
	return warnings
}

// baseRevisionForEnvChange returns the newest revision that has succeeded or is in
// progress. If all have failed, it returns the latest, because the change may be
// the fix.
func baseRevisionForEnvChange(
	tx *store.Tx, a appRecord, history revision.History,
) (base revision.Revision, warnings []string, err error) {
	inUse, err := deployment.RevisionsInUse(tx, a.Name)
	if err != nil {
		return base, nil, err
	}
	base, ok := history.Newest(func(r revision.Revision) bool {
		return r.Completed() || slices.Contains(inUse, r.ID)
	})
	if latest := history[0]; !ok {
		base = latest
	} else if base.ID != latest.ID {
		warnings = append(warnings, fmt.Sprintf(
			"revision %d failed, so its changes are left out and the new revision is based on revision %d",
			latest.Number, base.Number))
	}
	return base, warnings, nil
}

func editEnv(appName string, spec api.AppSpec, req api.UpdateAppEnvRequest) error {
	names := spec.ServiceNames()
	if req.Service == "" && len(names) > 1 {
		return api.Errorf(api.Invalid, "app %s has several services; specify one of %s (in the CLI, with --service)",
			appName, strings.Join(names, ", "))
	}
	name := cmp.Or(req.Service, names[0])
	if err := checkServices(appName, []string{name}, names); err != nil {
		return err
	}
	service, env := spec.Services[name], map[string]string{}
	maps.Copy(env, service.Env)
	for _, key := range req.Unset {
		if _, ok := service.Env[key]; !ok {
			return api.Errorf(api.NotFound, "service %s has no variable %q", name, key)
		}
		delete(env, key)
	}
	maps.Copy(env, req.Set)
	service.Env = env
	spec.Services[name] = service
	return spec.Validate()
}
