package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log"
	"os"
	"path/filepath"

	"github.com/goreleaser/nfpm/v2"
	"github.com/goreleaser/nfpm/v2/deb"
	"github.com/goreleaser/nfpm/v2/files"
)

var debianArchs = map[string]string{"amd64": "amd64", "arm64": "arm64", "arm": "armhf"}

var summaries = map[string]string{
	server:    "Deploy and manage software on machines behind NAT and proxies",
	agent:     "Agent that runs on the machines that a Beckon server manages",
	kubeAgent: "Agent that reports the inventory of a Kubernetes cluster to a Beckon server",
}

// writePackage writes a Debian package. Its maintainer scripts are in the directory
// that is named after the package.
func (r release) writePackage(name, arch string) error {
	info := nfpm.WithDefaults(&nfpm.Info{
		Name:            name,
		Arch:            debianArchs[arch],
		Version:         debianVersion(r.version),
		VersionSchema:   "none",
		Section:         "admin",
		Priority:        "optional",
		Maintainer:      "Beckon maintainers <beckon-fleet@users.noreply.github.com>",
		Description:     summaries[name],
		Homepage:        homepage,
		MTime:           r.time,
		DisableGlobbing: true,
	})
	info.Scripts = nfpm.Scripts{
		PostInstall: name + "/postinst", PreRemove: name + "/prerm", PostRemove: name + "/postrm",
	}
	// Modes are explicit because those in a checkout depend on the umask.
	add := func(source, destination string, mode fs.FileMode) *files.Content {
		file := &files.Content{
			Source: source, Destination: destination,
			FileInfo: &files.ContentFileInfo{Mode: mode, MTime: r.time},
		}
		info.Contents = append(info.Contents, file)
		return file
	}
	for destination, source := range r.installedBinaries(name, arch) {
		add(source, destination, 0o755)
	}
	add(root+"/LICENSE", "/usr/share/doc/"+name+"/copyright", 0o644)
	for shell, destination := range map[string]string{
		"bash": "/usr/share/bash-completion/completions/" + name,
		"zsh":  "/usr/share/zsh/vendor-completions/_" + name,
		"fish": "/usr/share/fish/vendor_completions.d/" + name + ".fish",
	} {
		source, err := r.writeCompletion(name, shell)
		if err != nil {
			return err
		}
		add(source, destination, 0o644)
	}
	switch name {
	case server:
		info.Depends = []string{"systemd | systemd-standalone-sysusers | systemd-sysusers"}
		info.Recommends = []string{"ca-certificates"}
		add("beckon/beckon.service", "/usr/lib/systemd/system/beckon.service", 0o644)
		add("beckon/sysusers.conf", "/usr/lib/sysusers.d/beckon.conf", 0o644)
		add("beckon/server.env", "/etc/beckon/server.env", 0o600).Type = files.TypeConfig
	case agent:
		// /etc/beckon/agent.env is not a conffile: "beckon-agent install" writes it.
		info.Suggests = []string{"docker.io | docker-ce"}
		add(root+"/agent/internal/service/beckon-agent.service", "/usr/lib/systemd/system/beckon-agent.service", 0o644)
	}
	return r.create(fmt.Sprintf("%s_%s_%s.deb", name, r.version, info.Arch), func(w io.Writer) error {
		return deb.Default.Package(info, w)
	})
}

// writeCompletion writes the output of "NAME completion SHELL" to a temporary
// file. It does not run the binary, which may be for another platform.
func (r release) writeCompletion(name, shell string) (path string, err error) {
	script, err := os.ReadFile(root + "/internal/cmdline/shell/completion." + shell)
	if err != nil {
		return "", err
	}
	path = filepath.Join(r.temp, name+"."+shell)
	return path, os.WriteFile(path, bytes.ReplaceAll(script, []byte("PROGRAM"), []byte(name)), 0o644)
}

// create writes a file in the output directory.
func (r release) create(name string, write func(io.Writer) error) error {
	log.Print(name)
	file, err := os.Create(filepath.Join(r.out, name))
	if err != nil {
		return err
	}
	return errors.Join(write(file), file.Close())
}
