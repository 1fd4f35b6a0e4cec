// Package compose translates between Compose files and [api.AppSpec].
//
// The compose-go library parses, interpolates and merges the files into an
// untyped tree of maps and lists, which it calls the model. This package checks the
// model against the table in keys.go and converts it. See docs/compose.md.
package compose

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/loader"

	"github.com/beckon-fleet/beckon/api"
)

// Project is a loaded Compose project.
type Project struct {
	// Name is a valid app name.
	Name string
	// Spec is in the form that [Normalize] returns. It is valid only after the caller
	// has added the archives that Uploads and Contexts describe.
	Spec      api.AppSpec
	Placement api.Placement
	// Rollout has only the fields that the file sets.
	Rollout api.RolloutPolicy
	// Uploads maps keys of Spec.Files to absolute local paths. The caller must
	// upload each one and set the Archive of its entry.
	Uploads map[string]string
	// Contexts maps service names to the absolute paths of local build contexts.
	// The caller must upload each one and set the service's Build.Context.
	Contexts map[string]string
	// Dockerfiles maps service names to the absolute paths of Dockerfiles outside
	// their contexts. Their content is already in Spec.
	Dockerfiles map[string]string
	// PrivateFiles lists the absolute paths of the project's secret files and env
	// files, which a build must not publish. They may not exist.
	PrivateFiles []string
	// Mirror is the value for [api.AppDefinition.Mirror]: nil unless the file sets
	// x-beckon.mirror.
	Mirror *bool
	// Warnings lists ignored keys, unset variables and missing files, sorted.
	Warnings []string
}

// report collects messages, so that the user sees all problems at once.
type report struct {
	problems, warnings []string
}

func (r *report) refuse(key, format string, args ...any) {
	r.problems = append(r.problems, key+": "+fmt.Sprintf(format, args...))
}

func (r *report) warn(key, format string, args ...any) {
	r.warnings = append(r.warnings, key+": "+fmt.Sprintf(format, args...))
}

const multipleProblemsHeading = "the Compose file has several problems:"

// err returns an [api.Invalid] error that lists the problems, or nil.
func (r *report) err() error {
	switch problems := summarize(r.problems); len(problems) {
	case 0:
		return nil
	case 1:
		return api.Errorf(api.Invalid, "%s", problems[0])
	default:
		return api.Errorf(api.Invalid, "%s\n  %s", multipleProblemsHeading, strings.Join(problems, "\n  "))
	}
}

// summarize sorts messages, removes duplicates and bounds their number.
func summarize(messages []string) []string {
	const limit = 100
	messages = slices.Compact(slices.Sorted(slices.Values(messages)))
	if len(messages) > limit {
		return append(messages[:limit], fmt.Sprintf("and %d more", len(messages)-limit))
	}
	return messages
}

// AppName derives an app name from a project name. It returns "" if the project
// name has no ASCII letters or digits.
func AppName(project string) string {
	name := strings.Trim(strings.ReplaceAll(loader.NormalizeProjectName(project), "_", "-"), "-")
	if name == "" || api.ValidName(name) {
		return name
	}
	// The name is too long. The hash keeps names with a common prefix distinct.
	sum := sha256.Sum256([]byte(name))
	return fmt.Sprintf("%.33s-%x", name, sum[:3])
}
