package upgrade

import (
	"context"
	"debug/elf"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/agent/internal/versions"
	"github.com/beckon-fleet/beckon/api"
)

const (
	maxSelfTestDuration = 30 * time.Second
	maxSelfTestOutput   = 64 << 10
)

// checkPlatform returns an error unless path is an executable for the same CPU as the
// running one. Running the file would not detect a mismatch, because the kernel may
// emulate other CPUs.
func checkPlatform(path string) error {
	self, err := elf.Open("/proc/self/exe")
	if err != nil {
		return fmt.Errorf("read the running binary: %w", err)
	}
	defer self.Close()
	binary, err := elf.Open(path)
	if err != nil {
		return fmt.Errorf("the download is not a Linux executable: %w", err)
	}
	defer binary.Close()
	if binary.Machine != self.Machine || binary.Class != self.Class || binary.Data != self.Data {
		return fmt.Errorf("the binary is for the wrong platform: it needs an %s CPU, but this node is %s",
			strings.ToLower(strings.TrimPrefix(binary.Machine.String(), "EM_")), platform)
	}
	return nil
}

// selfTest runs the self-test command of the binary at path.
func selfTest(ctx context.Context, path string, timeout time.Duration) (info versions.BuildInfo, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var stdout, stderr limitedBuffer
	for {
		cmd := exec.CommandContext(ctx, path, "self-test")
		cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &stdout, &stderr, time.Second
		// A process that the agent forked during the download holds the file open
		// for writing until it calls exec.
		if err = cmd.Run(); !errors.Is(err, syscall.ETXTBSY) {
			break
		}
		retry.Sleep(ctx, 20*time.Millisecond)
	}
	switch {
	case err != nil && ctx.Err() != nil:
		return info, fmt.Errorf("the self-test did not finish within %v", timeout)
	case errors.Is(err, fs.ErrPermission):
		return info, fmt.Errorf("the self-test could not start: %w; "+
			"the state directory must allow execution (is it mounted noexec?)", err)
	case err != nil:
		return info, fmt.Errorf("the self-test failed: %w, output: %q", err, stderr.excerpt())
	case json.Unmarshal(stdout.data, &info) != nil:
		return info, fmt.Errorf("the self-test printed invalid output: %q", stdout.excerpt())
	}
	return info, nil
}

// checkBuild returns an error unless info describes the given version for this
// platform, and that version reads the given state format.
func checkBuild(info versions.BuildInfo, version string, format int) error {
	if got, _ := api.ParseVersion(info.Version); got == "" || got != version {
		return fmt.Errorf("the self-test reports version %q instead of %s", api.Truncate(info.Version, 64), version)
	}
	if got := info.OS + "/" + info.Arch; got != platform {
		return fmt.Errorf("the self-test reports platform %q, but this node is %s", api.Truncate(got, 64), platform)
	}
	if !slices.Contains(info.StateFormats, format) {
		return fmt.Errorf("version %s cannot read this node's state: the state format is %d, and it reads %v",
			version, format, info.StateFormats)
	}
	return nil
}

// limitedBuffer retains the first maxSelfTestOutput bytes written to it.
type limitedBuffer struct{ data []byte }

func (b *limitedBuffer) Write(p []byte) (int, error) {
	b.data = append(b.data, p[:min(len(p), maxSelfTestOutput-len(b.data))]...)
	return len(p), nil
}

func (b *limitedBuffer) excerpt() string {
	return api.Truncate(strings.TrimSpace(string(b.data)), 500)
}
