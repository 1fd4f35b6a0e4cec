package main

import (
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// armVersion selects ARMv6, so that one binary runs on every Raspberry Pi. The
// Pi 1 and Zero cannot run Go's default, ARMv7.
const armVersion = "6"

// buildEnv overrides the user's settings that would change a binary.
var buildEnv = []string{
	"CGO_ENABLED=0", "GOFLAGS=-mod=readonly", "GOWORK=off", "GOEXPERIMENT=", "GOFIPS140=off",
	"GOAMD64=v1", "GOARM64=v8.0", "GOARM=" + armVersion,
}

// binary returns the path of a binary in the output directory or, if the binary is
// released only as an image, in the temporary directory.
func (r release) binary(name, platform string) string {
	dir := r.out
	if name == kubeAgent {
		dir = r.temp
	}
	return filepath.Join(dir, name+"-"+strings.ReplaceAll(platform, "/", "-"))
}

// writeBinaries writes beckon and, for Linux, beckon-agent.
func (r release) writeBinaries(platform string) error {
	err := r.writeBinary(server, "./server/cmd/beckon", platform)
	if err == nil && strings.HasPrefix(platform, "linux/") {
		err = r.writeBinary(agent, "./agent/cmd/beckon-agent", platform)
	}
	return err
}

func (r release) writeBinary(name, pkg, platform string) error {
	path := r.binary(name, platform)
	log.Print(filepath.Base(path))
	if r.prebuilt != "" {
		data, err := os.ReadFile(filepath.Join(r.prebuilt, name))
		if err != nil {
			return err
		}
		return os.WriteFile(path, data, 0o755)
	}
	// This duplicates version.LinkerFlag, which is in the main Go module.
	stamp := "-X " + module + "/internal/version.stamp=beckon-version:" + r.version + ":"
	cmd := exec.Command("go", "build", "-trimpath", "-buildvcs=false", "-ldflags=-s -w "+stamp, "-o", path, pkg)
	goos, goarch, _ := strings.Cut(platform, "/")
	cmd.Env = append(append(os.Environ(), buildEnv...), "GOOS="+goos, "GOARCH="+goarch)
	cmd.Dir, cmd.Stderr = root, os.Stderr
	return cmd.Run()
}

// installedBinaries returns a map from each install path in a package or image to the
// path of the built binary. The server's package and image also include the agent
// binaries for all architectures, which the server offers to nodes.
func (r release) installedBinaries(name, arch string) map[string]string {
	paths := map[string]string{"/usr/bin/" + name: r.binary(name, "linux/"+arch)}
	if name == server {
		for _, agentArch := range r.linuxArchs() {
			source := r.binary(agent, "linux/"+agentArch)
			paths["/usr/lib/beckon/agents/"+filepath.Base(source)] = source
		}
	}
	return paths
}
