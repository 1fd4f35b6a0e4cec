// Package conformance checks any server or agent implementation against
// PROTOCOL.md.
//
// A rule is one requirement of the protocol, listed in serverRules or
// agentRules. Its check function acts as the other side of the protocol and
// returns an error if the implementation misbehaves.
package conformance

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// Profile selects how much of the protocol is checked.
type Profile string

// Profiles. Full includes every rule in Core.
const (
	Core Profile = "core" // the minimum for a working node: join, heartbeats and commands
	Full Profile = "full"
)

// Outcome is whether a rule passed, failed or was skipped.
type Outcome string

// Possible outcomes.
const (
	OK      Outcome = "ok"
	Failed  Outcome = "failed"
	Skipped Outcome = "skipped"
)

// Result is the result of checking one rule.
type Result struct {
	Section string  `json:"section"` // heading in PROTOCOL.md
	Rule    string  `json:"rule"`
	Profile Profile `json:"profile"`
	Outcome Outcome `json:"outcome"`
	Detail  string  `json:"detail,omitempty"` // why the rule failed or was skipped
}

// Options configures a run. Only Sections is optional.
type Options struct {
	Profile  Profile
	Sections []string      // PROTOCOL.md headings to check (case-insensitive); empty means all
	Timeout  time.Duration // per rule, in addition to the stream idle timeout of 37.5 s
	Report   func(Result)  // called as each rule finishes
}

// rule is one requirement of the protocol. S is the fixture that it runs on.
type rule[S any] struct {
	section     string
	profile     Profile
	check       func(S, context.Context) error
	description string
}

// skip is an error that marks a rule as skipped and gives the reason.
type skip string

func (s skip) Error() string { return string(s) }

// expected returns the error for a failed rule.
func expected(what string, got any) error { return fmt.Errorf("expected %s, got %v", what, got) }

// summarize describes a request's outcome for a failure message.
func summarize(err error) string {
	if problem, ok := errors.AsType[*api.Error](err); ok {
		return fmt.Sprintf("%d %s (%s)", problem.Status, problem.Code, api.Truncate(problem.Detail, 200))
	}
	if err == nil {
		return "success"
	}
	return err.Error()
}

// expectCode checks that err is an API error with the given code and its HTTP
// status.
func expectCode(what string, err error, code api.Code) error {
	problem, ok := errors.AsType[*api.Error](err)
	if ok && problem.Code == code && problem.Status == code.Status() {
		return nil
	}
	return expected(fmt.Sprintf("%d %s for %s", code.Status(), code, what), summarize(err))
}

// selects reports whether o includes rules of the given section and profile.
func (o Options) selects(section string, profile Profile) bool {
	inSection := slices.ContainsFunc(o.Sections, func(s string) bool { return strings.EqualFold(s, section) })
	return (o.Profile == Full || profile == Core) && (len(o.Sections) == 0 || inSection)
}

// runRules runs the selected rules in order. It stops early if ctx is done.
func runRules[S any](ctx context.Context, o Options, rules []rule[S], run func(context.Context, rule[S]) error) error {
	for _, r := range rules {
		if !o.selects(r.section, r.profile) {
			continue
		}
		err := run(ctx, r)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		result := Result{Section: r.section, Rule: r.description, Profile: r.profile, Outcome: OK}
		if reason, skipped := errors.AsType[skip](err); skipped {
			result.Outcome, result.Detail = Skipped, string(reason)
		} else if err != nil {
			result.Outcome, result.Detail = Failed, strings.Join(strings.Fields(api.Printable(err.Error())), " ")
		}
		o.Report(result)
	}
	return nil
}
