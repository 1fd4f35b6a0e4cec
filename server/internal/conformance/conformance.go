// Package conformance holds servers and agents to PROTOCOL.md, whoever wrote them.
// A rule is a line in a table and a small function, which plays the other side and
// says what it expected and what it got.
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

// Profile is how much of the protocol is asked for.
type Profile string

// The profiles. All rules of core are in full as well.
const (
	Core Profile = "core" // join, heartbeats, commands: what makes a node that works
	Full Profile = "full"
)

// Outcome is what came of a rule.
type Outcome string

// The outcomes.
const (
	OK      Outcome = "ok"
	Failed  Outcome = "failed"
	Skipped Outcome = "skipped"
)

// Result is a rule and what came of it.
type Result struct {
	Section string  `json:"section"` // of PROTOCOL.md
	Rule    string  `json:"rule"`
	Profile Profile `json:"profile"`
	Outcome Outcome `json:"outcome"`
	Detail  string  `json:"detail,omitempty"` // what was expected and what came, or why the rule was skipped
}

// Options say what is looked at, and how.
type Options struct {
	Profile  Profile
	Sections []string      // of PROTOCOL.md, as 6 or 6.5; empty for all
	Timeout  time.Duration // how long what must happen may take
	Report   func(Result)  // hears of each rule as soon as something came of it
}

// rule is one thing that the other side must do. S is the stage that it is played on.
type rule[S any] struct {
	section string
	profile Profile
	says    string
	holds   func(S, context.Context) error
}

// skip is why a rule could not be tried.
type skip string

func (s skip) Error() string { return string(s) }

// expected is what a broken rule is told as.
func expected(what string, got any) error { return fmt.Errorf("expected %s, got %v", what, got) }

// told is an answer in a few words.
func told(err error) string {
	if problem, ours := errors.AsType[*api.Error](err); ours {
		return fmt.Sprintf("%d %s (%s)", problem.Status, problem.Code, api.Truncate(problem.Detail, 200))
	}
	if err == nil {
		return "a yes"
	}
	return err.Error()
}

// refused wants a request to have been refused with a code, and its status.
func refused(what string, err error, with api.Code) error {
	problem, ours := errors.AsType[*api.Error](err)
	if ours && problem.Code == with && problem.Status == with.Status() {
		return nil
	}
	return expected(fmt.Sprintf("%d %s for %s", with.Status(), with, what), told(err))
}

// wants reports whether o asks for a rule of that section.
func (o Options) wants(section string, of Profile) bool {
	return (o.Profile == Full || of == Core) && (len(o.Sections) == 0 || slices.ContainsFunc(o.Sections, func(s string) bool {
		return s == section || strings.HasPrefix(section, s+".")
	}))
}

// check tries one rule after the other, until ctx ends.
func check[S any](ctx context.Context, o Options, rules []rule[S], play func(context.Context, rule[S]) error) error {
	for _, r := range rules {
		if !o.wants(r.section, r.profile) {
			continue
		}
		err := play(ctx, r)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		f := Result{Section: r.section, Rule: r.says, Profile: r.profile, Outcome: OK}
		if reason, skipped := errors.AsType[skip](err); skipped {
			f.Outcome, f.Detail = Skipped, string(reason)
		} else if err != nil {
			f.Outcome, f.Detail = Failed, strings.Join(strings.Fields(api.Printable(err.Error())), " ")
		}
		o.Report(f)
	}
	return nil
}
