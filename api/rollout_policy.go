package api

import (
	"cmp"
	"strconv"
	"strings"
)

// Validate returns an [Invalid] error for the first invalid field. An empty
// policy is valid.
func (p RolloutPolicy) Validate() (err error) {
	v := validator{err: &err}.at("rollout")
	p = p.WithDefaults()
	v.check(*p.Canary >= 0, "canary", "must not be negative")
	n, percent := p.parseMaxParallel()
	v.check(n >= 1 && (!percent || n <= 100), "max_parallel",
		"must be a positive number of nodes or a percentage from 1%% to 100%% (examples: 5, 10%%)")
	v.check(p.MaxFailures > 0, "max_failures", "must not be negative")
	v.oneOf("on_failure", string(p.OnFailure), string(OnFailurePause), string(OnFailureRollback))
	v.check(*p.MinHealthyS >= 0 && *p.MinHealthyS <= 86400, "min_healthy_s", "must be 0 to 86400 seconds")
	return err
}

// WithDefaults returns the policy with every unset field set to its default.
func (p RolloutPolicy) WithDefaults() RolloutPolicy {
	return RolloutPolicy{
		Canary: new(1), MaxParallel: "10%", MaxFailures: 1, OnFailure: OnFailurePause, MinHealthyS: new(10),
	}.Merge(p)
}

// Merge returns the policy with the fields that are set in override replaced.
func (p RolloutPolicy) Merge(override RolloutPolicy) RolloutPolicy {
	return RolloutPolicy{
		Canary:      cmp.Or(override.Canary, p.Canary),
		MaxParallel: cmp.Or(override.MaxParallel, p.MaxParallel),
		MaxFailures: cmp.Or(override.MaxFailures, p.MaxFailures),
		OnFailure:   cmp.Or(override.OnFailure, p.OnFailure),
		MinHealthyS: cmp.Or(override.MinHealthyS, p.MinHealthyS),
	}
}

// BatchSize returns how many nodes may be updated at once in a rollout to the
// given number of nodes. It is at least 1.
func (p RolloutPolicy) BatchSize(nodes int) int {
	n, percent := p.WithDefaults().parseMaxParallel()
	if percent {
		n = (nodes*n + 99) / 100
	}
	return max(n, 1)
}

// parseMaxParallel returns the number in p.MaxParallel and whether it is a
// percentage. It returns zero if the value is malformed.
func (p RolloutPolicy) parseMaxParallel() (n int, percent bool) {
	digits, percent := strings.CutSuffix(p.MaxParallel, "%")
	value, err := strconv.ParseUint(digits, 10, 31)
	if err != nil {
		return 0, false
	}
	return int(value), percent
}
