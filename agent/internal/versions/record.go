// Package versions stores the agent binaries that remote upgrades install, and the
// record that selects one of them.
//
// The launcher can be years older than the agent that it starts, so the directory
// layout, [Record] and [BuildInfo] are frozen. A launcher drops unknown fields when
// it rewrites the record. See docs/adr/0042-agent-launcher.md.
package versions

import (
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
)

// maxOutcomes is the number of finished upgrade requests that a record retains.
const maxOutcomes = 32

// Record is the upgrade state of a machine. The zero value selects the installed
// binary.
type Record struct {
	// InstalledVersion is the version of the installed binary (the launcher) when it
	// was last recorded. If the launcher's version now differs, the machine's owner
	// has replaced the binary.
	InstalledVersion string `json:"installed_version,omitempty"`
	// Active is the confirmed version. Nil means the installed binary.
	Active *Version `json:"active,omitempty"`
	// Fallback is the version that Active replaced. Nil means the installed binary.
	Fallback *Version `json:"fallback,omitempty"`
	// Trial, if not nil, runs instead of Active until it is confirmed or rolled back.
	Trial *Trial `json:"trial,omitempty"`
	// Attempt is the upgrade request whose binary is being downloaded and checked.
	Attempt *Attempt `json:"attempt,omitempty"`
	// Outcomes lists finished requests, oldest first.
	Outcomes []Outcome `json:"outcomes,omitempty"`
}

// Version is a downloaded binary and the upgrade request that asked for it.
type Version struct {
	RequestID string `json:"request_id"`
	Version   string `json:"version"`
	SHA256    string `json:"sha256"`
	// StateFormats lists the state formats that the binary can read.
	StateFormats []int `json:"state_formats,omitempty"`
}

// Trial is a version that is running but not yet confirmed.
type Trial struct {
	Version
	// Starts is incremented by the launcher before each start.
	Starts int `json:"starts"`
	// Extensions is incremented by the agent to restart the launcher's deadline
	// while the server is overloaded.
	Extensions int `json:"extensions,omitempty"`
	// LastError is the agent's most recent failure to reach the server.
	LastError string `json:"last_error,omitempty"`
	// LastExit describes how the agent last exited.
	LastExit string `json:"last_exit,omitempty"`
}

// Attempt counts the attempts to download and check the binary of an upgrade request.
type Attempt struct {
	Version
	// Count is the number of attempts begun since the download last made progress.
	Count int `json:"count"`
	// DownloadedBytes is the most that had been downloaded when an attempt began.
	DownloadedBytes int64 `json:"downloaded_bytes,omitempty"`
}

// Outcome is the state of an upgrade request.
type Outcome struct {
	RequestID string           `json:"request_id"`
	Version   string           `json:"version"`
	State     api.UpgradeState `json:"state"`
	Message   string           `json:"message,omitempty"`
}

// Selected returns the version that should run, or nil for the installed binary.
func (r Record) Selected() *Version {
	if r.Trial != nil {
		return &r.Trial.Version
	}
	return r.Active
}

// Outcome returns the outcome of a request, if it has one.
func (r Record) Outcome(requestID string) (Outcome, bool) {
	for _, o := range r.Outcomes {
		if o.RequestID == requestID {
			return o, true
		}
	}
	return Outcome{}, false
}

// Finish records the outcome of v's request, replacing any earlier one.
func (r *Record) Finish(v Version, state api.UpgradeState, message string) {
	outcomes := slices.DeleteFunc(slices.Clone(r.Outcomes), func(o Outcome) bool { return o.RequestID == v.RequestID })
	outcomes = append(outcomes, Outcome{
		RequestID: v.RequestID, Version: v.Version, State: state,
		Message: api.Truncate(strings.ToValidUTF8(message, "?"), api.MaxMessage),
	})
	r.Outcomes = outcomes[max(0, len(outcomes)-maxOutcomes):]
	if r.Attempt != nil && r.Attempt.RequestID == v.RequestID {
		r.Attempt = nil
	}
}

// Latest returns the request in progress or, if there is none, the most recent
// outcome. It returns nil if the machine has never been asked to upgrade.
func (r Record) Latest() *Outcome {
	switch t, a := r.Trial, r.Attempt; {
	case t != nil:
		return &Outcome{RequestID: t.RequestID, Version: t.Version.Version, State: api.UpgradeTrial, Message: t.LastError}
	case a != nil:
		return &Outcome{RequestID: a.RequestID, Version: a.Version.Version, State: api.UpgradeDownloading}
	case len(r.Outcomes) > 0:
		return new(r.Outcomes[len(r.Outcomes)-1])
	}
	return nil
}

// Clone returns a copy of r whose trial and attempt can be modified.
func (r Record) Clone() Record {
	if r.Trial != nil {
		r.Trial = new(*r.Trial)
	}
	if r.Attempt != nil {
		r.Attempt = new(*r.Attempt)
	}
	return r
}

// digests returns the digests of the binaries that r refers to.
func (r Record) digests() (digests []string) {
	for _, v := range []*Version{r.Selected(), r.Active, r.Fallback} {
		if v != nil {
			digests = append(digests, v.SHA256)
		}
	}
	if r.Attempt != nil {
		digests = append(digests, r.Attempt.SHA256)
	}
	return digests
}
