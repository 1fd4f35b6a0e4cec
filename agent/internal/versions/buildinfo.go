package versions

import (
	"runtime"

	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
)

// BuildInfo is the output of `beckon-agent self-test`. Fields may be added, but never
// changed or removed.
type BuildInfo struct {
	Version string `json:"version"`
	OS      string `json:"os"`
	Arch    string `json:"arch"`
	// Protocol is the newest protocol version that the binary implements.
	Protocol int `json:"protocol"`
	// StateFormats lists the format versions of the agent's state directory that the
	// binary can read.
	StateFormats []int `json:"state_formats"`
}

// Self describes the running binary, whose version is given.
func Self(version string) BuildInfo {
	return BuildInfo{
		Version: version, OS: runtime.GOOS, Arch: runtime.GOARCH, Protocol: api.Protocol, StateFormats: state.Formats(),
	}
}
