package service

import (
	"context"
	"encoding/json"
	"os/exec"
	"time"

	"golang.org/x/mod/semver"
)

// NewerBinary returns the path and version of the binary that [Files.PlanInstall]
// would replace, if it is newer than version. Otherwise both are empty. A binary
// that does not run never counts as newer, so that installing again repairs it.
func (f Files) NewerBinary(ctx context.Context, version string) (path, installedVersion string) {
	if f.Packaged() {
		return "", ""
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	path = f.Root + localBinary
	out, err := exec.CommandContext(ctx, path, "self-test").Output()
	var installed struct {
		Version string `json:"version"`
	}
	if err != nil || json.Unmarshal(out, &installed) != nil ||
		semver.Compare("v"+installed.Version, "v"+version) <= 0 {
		return "", ""
	}
	return path, installed.Version
}
