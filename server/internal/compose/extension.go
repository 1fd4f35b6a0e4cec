package compose

import (
	"fmt"
	"time"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/beckon-fleet/beckon/api"
)

// extensionKey is the Compose extension key that holds Beckon's settings. Its fields
// are listed in keyTable, so unknown fields are rejected before they reach the types
// below.
const extensionKey = "x-beckon"

type projectExtension struct {
	Placement placementExtension `yaml:"placement"`
	Rollout   rolloutExtension   `yaml:"rollout"`
	Files     map[string]upload  `yaml:"files"`
	Mirror    *bool              `yaml:"mirror"`
	Source    *sourceExtension   `yaml:"source"`
}

// sourceExtension is [api.ComposeSource] with YAML keys.
type sourceExtension struct {
	URL       string            `yaml:"url"`
	Ref       string            `yaml:"ref"`
	Dir       string            `yaml:"dir"`
	Files     []string          `yaml:"files"`
	Profiles  []string          `yaml:"profiles"`
	Variables map[string]string `yaml:"variables"`
}

func (s *sourceExtension) composeSource() *api.ComposeSource {
	if s == nil {
		return nil
	}
	return &api.ComposeSource{
		GitSource: api.GitSource{URL: s.URL, Ref: s.Ref, Dir: s.Dir},
		Files:     s.Files, Profiles: s.Profiles, Variables: s.Variables,
	}
}

type placementExtension struct {
	Node   string        `yaml:"node"`
	Labels types.Mapping `yaml:"labels"`
	Count  *int          `yaml:"count"`
	Spread string        `yaml:"spread"`
}

func (c *converter) placement(ext placementExtension) api.Placement {
	// In the API, zero means unset, which would select every matching node.
	if ext.Count != nil && *ext.Count < 1 {
		c.refuse("x-beckon.placement.count", "must be at least 1; omit it to select every matching node")
	}
	return api.Placement{
		Node: ext.Node, Labels: api.Labels(ext.Labels), Count: deref(ext.Count), Spread: ext.Spread,
	}
}

type rolloutExtension struct {
	Canary      *int            `yaml:"canary"`
	MaxParallel any             `yaml:"max_parallel"` // a number or a percentage
	MaxFailures *int            `yaml:"max_failures"`
	OnFailure   string          `yaml:"on_failure"`
	MinHealthy  *types.Duration `yaml:"min_healthy"`
}

func (c *converter) rollout(ext rolloutExtension) api.RolloutPolicy {
	if ext.MaxFailures != nil && *ext.MaxFailures < 1 {
		c.refuse("x-beckon.rollout.max_failures", "must be at least 1, which stops at the first failure")
	}
	policy := api.RolloutPolicy{
		Canary: ext.Canary, MaxFailures: deref(ext.MaxFailures), OnFailure: api.FailureAction(ext.OnFailure),
	}
	if ext.MaxParallel != nil {
		policy.MaxParallel = fmt.Sprint(ext.MaxParallel)
	}
	if ext.MinHealthy != nil {
		policy.MinHealthyS = new(int(roundUp(*ext.MinHealthy, time.Second)))
	}
	return policy
}

type serviceExtension struct {
	NodeEnv      map[string]string `yaml:"node_env"`
	Secrets      []string          `yaml:"secrets"`
	Databases    []string          `yaml:"databases"`
	Readiness    *api.Readiness    `yaml:"readiness"`
	Job          bool              `yaml:"job"`
	MinReady     types.Duration    `yaml:"min_ready"`
	ReadyTimeout types.Duration    `yaml:"ready_timeout"`
	Archive      upload            `yaml:"archive"`
	Build        *buildExtension   `yaml:"build"`
	Routes       []routeExtension  `yaml:"routes"`
	DrainTimeout *types.Duration   `yaml:"drain_timeout"`
}

// routeExtension is [api.Route] with YAML keys.
type routeExtension struct {
	Host        string      `yaml:"host"`
	Path        string      `yaml:"path"`
	StripPath   bool        `yaml:"strip_path"`
	Port        int         `yaml:"port"`
	Redirect    string      `yaml:"redirect"`
	TLS         api.TLSMode `yaml:"tls"`
	Certificate string      `yaml:"certificate"`
}

type inlineFileExtension struct {
	KeepExisting bool `yaml:"keep_existing"`
}

// upload refers to a file that the server already has.
type upload struct {
	FileID     string `yaml:"file_id"`
	SHA256     string `yaml:"sha256"`
	SizeBytes  int64  `yaml:"size_bytes"`
	SingleFile bool   `yaml:"single_file"`
}

func (u upload) archive() *api.Archive {
	if u == (upload{}) {
		return nil
	}
	return &api.Archive{FileID: u.FileID, SHA256: u.SHA256, SizeBytes: u.SizeBytes}
}
