package compose

import (
	"testing"
)

func TestPlacementAndRolloutExtensions(t *testing.T) {
	for _, tc := range []struct{ extension, placement, rollout string }{
		{
			`{placement: {labels: {site: a}, count: 2, spread: zone}, rollout: {max_parallel: 10%, min_healthy: 2m}}`,
			`{labels: {site: a}, count: 2, spread: zone}`, `{max_parallel: 10%, min_healthy_s: 120}`,
		},
		{
			`{rollout: {canary: 0, max_parallel: 5, max_failures: 2, on_failure: rollback, min_healthy: 0}}`,
			`{}`, `{canary: 0, max_parallel: "5", max_failures: 2, on_failure: rollback, min_healthy_s: 0}`,
		},
		{`{placement: {count: "${N}"}, rollout: {canary: "${N}"}}`, `{count: 3}`, `{canary: 3}`},
	} {
		p, err := LoadDocument(t.Context(), "shop", `
services: {web: {image: web, x-beckon: {node_env: {SITE: labels.site, NODE: name}}}}
x-beckon: `+tc.extension, map[string]string{"N": "3"})
		must(t, err)
		wantYAML(t, p.Placement, tc.placement)
		wantYAML(t, p.Rollout, tc.rollout)
		wantYAML(t, p.Spec.Services["web"].NodeEnv, `{SITE: labels.site, NODE: name}`)
		checkRoundTrip(t, p.Spec, p.Placement, p.Rollout)
	}
}

func TestInvalidPlacementAndRolloutExtensions(t *testing.T) {
	for extension, want := range map[string]string{
		`placement: {count: 0}`:              "x-beckon.placement.count: must be at least 1",
		`placement: {count: many}`:           "count",
		`placement: {count: 1, node: a}`:     "either node or count",
		`placement: {spread: zone}`:          "requires count",
		`placement: {count: 1, spread: a=b}`: "label key",
		`rollout: {canary: -1}`:              "x-beckon.rollout.canary: ",
		`rollout: {max_parallel: 0}`:         "x-beckon.rollout.max_parallel: ",
		`rollout: {max_parallel: 101%}`:      "x-beckon.rollout.max_parallel: ",
		`rollout: {max_parallel: 0.5}`:       "x-beckon.rollout.max_parallel: ",
		`rollout: {max_failures: 0}`:         "x-beckon.rollout.max_failures: ",
		`rollout: {on_failure: continue}`:    "pause, rollback",
		`rollout: {min_healthy: 25h}`:        "x-beckon.rollout.min_healthy: ",
		`rollout: {min_healthy: -5s}`:        "x-beckon.rollout.min_healthy: ",
		`rollout: {min_healthy: 5}`:          "min_healthy",
		`rollout: {parallelism: 2}`:          "x-beckon.rollout.parallelism: unknown key",
	} {
		_, err := LoadDocument(t.Context(), "shop", "services: {web: {image: web}}\nx-beckon: {"+extension+"}", nil)
		wantError(t, err, want)
	}
	_, err := LoadDocument(t.Context(), "shop", `services: {web: {image: web, x-beckon: {node_env: {A: site}}}}`, nil)
	wantError(t, err, "services.web.x-beckon.node_env.A: must be name, id or labels.KEY")
}
