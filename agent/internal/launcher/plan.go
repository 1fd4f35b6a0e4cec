package launcher

import (
	"fmt"
	"slices"
	"time"

	"golang.org/x/mod/semver"

	"github.com/beckon-fleet/beckon/agent/internal/versions"
	"github.com/beckon-fleet/beckon/api"
)

const (
	// maxTrialStarts is how many times a version on trial may be started before it is
	// rolled back. More than one start allows for a reboot or a service restart.
	maxTrialStarts = 3
	// A confirmed version is in a crash loop if it exits or hangs maxCrashes times
	// in a row, each time within stableUptime of its start.
	maxCrashes   = 5
	stableUptime = time.Hour
)

// observed holds the inputs to plan other than the [versions.Record].
type observed struct {
	installed versions.BuildInfo
	format    int              // format version of the state directory
	unusable  map[string]error // why a binary cannot be started, by digest
	reset     bool             // return to the installed binary, because the machine left its fleet
	history
}

// history describes the recent runs of the selected version.
type history struct {
	crashes  int           // consecutive early exits
	lastExit string        // how the last run ended
	timedOut time.Duration // if not zero, the trial was stopped after this long
}

// recordExit records that the agent exited after running for uptime.
func (h *history) recordExit(uptime time.Duration, description string) {
	if uptime >= stableUptime {
		h.crashes = 0
	}
	h.crashes++
	h.lastExit = description
}

// plan decides which agent version to start next, rolling back versions that have
// failed. It returns an updated record that selects that version. The caller saves the
// record before starting the version.
func plan(r versions.Record, o observed) versions.Record {
	if o.reset && o.installedCanReadState() {
		return versions.Record{}
	}
	r = r.Clone()
	if r.Selected() == nil {
		return r
	}
	if r.InstalledVersion != o.installed.Version {
		r.InstalledVersion = o.installed.Version
		if o.installedCanReadState() && semver.Compare("v"+o.installed.Version, "v"+r.Selected().Version) >= 0 {
			return selectInstalled(r)
		}
	}

	if t := r.Trial; t != nil {
		if o.lastExit != "" {
			t.LastExit = o.lastExit
		}
		reason := trialFailure(*t, o)
		if reason == "" || !o.canRollBack(t.Version, r.Active, r.Fallback) {
			t.Starts++
			return r
		}
		r.Finish(t.Version, api.UpgradeRolledBack, reason)
		r.Trial, o.history = nil, history{}
	}

	for r.Active != nil {
		reason := activeFailure(*r.Active, o)
		if reason == "" || !o.canRollBack(*r.Active, r.Fallback) {
			break
		}
		r.Finish(*r.Active, api.UpgradeRolledBack, reason)
		r.Active, r.Fallback, o.history = r.Fallback, nil, history{}
	}
	return r
}

// selectInstalled selects the installed binary after the machine's owner has replaced it.
func selectInstalled(r versions.Record) versions.Record {
	if t := r.Trial; t != nil && t.Version.Version != r.InstalledVersion {
		r.Finish(t.Version, api.UpgradeRolledBack,
			fmt.Sprintf("version %s was installed on the machine during the trial", r.InstalledVersion))
	}
	r.Active, r.Fallback, r.Trial = nil, nil, nil
	return r
}

// trialFailure returns the reason to roll back t, or "".
func trialFailure(t versions.Trial, o observed) (reason string) {
	switch err := o.check(t.Version); {
	case err != nil:
		reason = fmt.Sprintf("version %s cannot be started: %v", t.Version.Version, err)
	case o.timedOut > 0:
		reason = fmt.Sprintf("version %s did not establish a working connection to the server within %v",
			t.Version.Version, o.timedOut)
	case t.Starts >= maxTrialStarts:
		reason = fmt.Sprintf("version %s was started %d times and never completed its trial", t.Version.Version, t.Starts)
		if t.LastExit == "" {
			reason += "; the service or the machine was stopped each time"
		}
	default:
		return ""
	}
	if t.LastError != "" {
		reason += "; last error: " + t.LastError
	}
	// After a timeout, the launcher caused the exit, so only its output is useful.
	if t.LastExit != "" && (o.timedOut == 0 || t.LastError == "") {
		reason += "; " + t.LastExit
	}
	return reason
}

// activeFailure returns the reason to roll back a confirmed version, or "".
func activeFailure(v versions.Version, o observed) string {
	if err := o.check(v); err != nil {
		return fmt.Sprintf("version %s cannot be started: %v", v.Version, err)
	}
	if o.crashes >= maxCrashes {
		return fmt.Sprintf("version %s exited or hung %d times in a row within an hour of starting; %s",
			v.Version, o.crashes, o.lastExit)
	}
	return ""
}

// check returns an error if v cannot run.
func (o observed) check(v versions.Version) error {
	if err := o.unusable[v.SHA256]; err != nil {
		return err
	}
	if !slices.Contains(v.StateFormats, o.format) {
		return fmt.Errorf("it cannot read state format %d", o.format)
	}
	return nil
}

// canRollBack reports whether the failing version may be rolled back. It returns false
// only if that version can still start and is the only one that can use the state
// directory, because it has migrated the directory to a newer format.
func (o observed) canRollBack(failing versions.Version, older ...*versions.Version) bool {
	return o.check(failing) != nil || o.installedCanReadState() ||
		slices.ContainsFunc(older, func(v *versions.Version) bool { return v != nil && o.check(*v) == nil })
}

func (o observed) installedCanReadState() bool {
	return slices.Contains(o.installed.StateFormats, o.format)
}
