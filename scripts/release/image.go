package main

import (
	"archive/tar"
	"bytes"
	"encoding/pem"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// nonRootUID is the user and group ID of the images that do not run as root.
const nonRootUID = 65532

// writeImages writes an archive for "docker load" for each architecture, and one
// OCI archive with all of them, for copying to a registry.
func (r release) writeImages(binary string) error {
	tag, err := name.NewTag(binary + ":" + imageTag(r.version))
	if err != nil {
		return err
	}
	var index v1.ImageIndex = empty.Index
	for _, arch := range r.linuxArchs() {
		platform := v1.Platform{OS: "linux", Architecture: arch}
		if arch == "arm" {
			platform.Variant = "v" + armVersion
		}
		image, err := r.image(binary, platform)
		if err != nil {
			return err
		}
		err = r.create(fmt.Sprintf("%s_%s_%s.docker.tar", binary, r.version, arch), func(w io.Writer) error {
			return tarball.Write(tag, image, w)
		})
		if err != nil {
			return err
		}
		index = mutate.AppendManifests(index, mutate.IndexAddendum{
			Add: image, Descriptor: v1.Descriptor{Platform: &platform},
		})
	}
	return r.writeOCIArchive(binary, tag, index)
}

func (r release) writeOCIArchive(binary string, tag name.Tag, index v1.ImageIndex) error {
	dir, err := layout.Write(filepath.Join(r.temp, binary+".oci"), empty.Index)
	if err != nil {
		return err
	}
	err = dir.AppendIndex(index, layout.WithAnnotations(map[string]string{
		"org.opencontainers.image.ref.name": tag.TagStr(),
		"io.containerd.image.name":          "docker.io/library/" + tag.String(),
	}))
	if err != nil {
		return err
	}
	files, err := readTree(os.DirFS(string(dir)), ".")
	if err != nil {
		return err
	}
	return r.create(fmt.Sprintf("%s_%s.oci.tar", binary, r.version), func(w io.Writer) error {
		return r.writeTar(w, files)
	})
}

// image returns an image with one layer and no base image.
func (r release) image(binary string, platform v1.Platform) (v1.Image, error) {
	dataDir := "/var/lib/" + binary
	nonRootUser := fmt.Sprintf("%d:%[1]d", nonRootUID) // numeric, for Kubernetes's runAsNonRoot
	config := v1.Config{
		Entrypoint: []string{"/usr/bin/" + binary},
		Env:        []string{"PATH=/usr/local/bin:/usr/bin:/bin"},
		Volumes:    map[string]struct{}{dataDir: {}},
		Labels: map[string]string{
			"org.opencontainers.image.title":       binary,
			"org.opencontainers.image.description": summaries[binary],
			"org.opencontainers.image.version":     r.version,
			"org.opencontainers.image.source":      homepage,
			"org.opencontainers.image.licenses":    "Apache-2.0",
		},
	}
	files, err := r.imageFiles(binary, platform.Architecture)
	if err != nil {
		return nil, err
	}
	switch binary {
	case server:
		config.Cmd = []string{"server"}
		config.User = nonRootUser
		config.Env = append(config.Env, "BECKON_DATA="+dataDir, "BECKON_OPERATOR_LISTEN=:8080")
		config.ExposedPorts = map[string]struct{}{"8080/tcp": {}, "8443/tcp": {}}
		files.add(dataDir, entry{mode: 0o700, dir: true, owner: nonRootUID})
		files.add("/home/beckon", entry{mode: 0o700, dir: true, owner: nonRootUID})
	case agent:
		config.Cmd = []string{"run"}
		config.Env = append(config.Env, "container=oci")
		files.add(dataDir, entry{mode: 0o755, dir: true})
	case kubeAgent:
		config.Cmd = []string{"run"}
		config.User = nonRootUser
		config.Volumes = nil // its state is in a Secret
	}

	var archive bytes.Buffer
	if err := r.writeTar(&archive, files); err != nil {
		return nil, err
	}
	layer, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) {
		return io.NopCloser(bytes.NewReader(archive.Bytes())), nil
	}, tarball.WithMediaType(types.OCILayer), tarball.WithCompressedCaching)
	if err != nil {
		return nil, err
	}
	created := v1.Time{Time: r.time}
	image, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{
		OS: platform.OS, Architecture: platform.Architecture, Variant: platform.Variant,
		Created: created, Config: config, RootFS: v1.RootFS{Type: "layers"},
	})
	if err != nil {
		return nil, err
	}
	image = mutate.ConfigMediaType(mutate.MediaType(image, types.OCIManifestSchema1), types.OCIConfigJSON)
	return mutate.Append(image, mutate.Addendum{Layer: layer, History: v1.History{Created: created}})
}

// imageFiles returns the binaries and the system files that they need.
func (r release) imageFiles(binary, arch string) (tree, error) {
	files := tree{}
	files.add("/tmp", entry{mode: 0o1777, dir: true})
	files.add("/root", entry{mode: 0o700, dir: true})
	files.add("/etc/ssl/certs/ca-certificates.crt", entry{mode: 0o644, data: rootCertificates()})
	files.add("/etc/passwd", entry{mode: 0o644, data: fmt.Appendf(nil,
		"root:x:0:0::/root:/sbin/nologin\nbeckon:x:%d:%[1]d::/home/beckon:/sbin/nologin\n", nonRootUID)})
	files.add("/etc/group", entry{mode: 0o644, data: fmt.Appendf(nil, "root:x:0:\nbeckon:x:%d:\n", nonRootUID)})
	license, err := os.ReadFile(root + "/LICENSE")
	if err != nil {
		return nil, err
	}
	files.add("/usr/share/doc/"+binary+"/copyright", entry{mode: 0o644, data: license})
	for destination, source := range r.installedBinaries(binary, arch) {
		data, err := os.ReadFile(source)
		if err != nil {
			return nil, err
		}
		files.add(destination, entry{mode: 0o755, data: data})
	}
	return files, nil
}

// rootCertificates returns Mozilla's CA roots as PEM, in the version that go.mod
// pins. It omits partly distrusted roots, because PEM cannot express that.
func rootCertificates() (data []byte) {
	for ca := range bundle.Roots() {
		if ca.Constraint == nil {
			data = append(data, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ca.Certificate})...)
		}
	}
	return data
}

// tree holds the entries of a tar archive by relative path.
type tree map[string]entry

type entry struct {
	mode  int64
	dir   bool
	owner int
	data  []byte
}

// readTree returns the files under dir. Their paths include dir.
func readTree(source fs.FS, dir string) (tree, error) {
	files := tree{}
	return files, fs.WalkDir(source, dir, func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := fs.ReadFile(source, name)
		files.add(name, entry{mode: 0o644, data: data})
		return err
	})
}

// add adds an entry and any missing parent directories.
func (t tree) add(name string, e entry) {
	name = path.Join(".", name)
	t[name] = e
	parent := path.Dir(name)
	if _, exists := t[parent]; !exists && parent != "." {
		t.add(parent, entry{mode: 0o755, dir: true})
	}
}

// writeTar writes files in a fixed order and with fixed timestamps.
func (r release) writeTar(w io.Writer, files tree) error {
	archive := tar.NewWriter(w)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		e := files[name]
		header := &tar.Header{
			Name: name, Mode: e.mode, Uid: e.owner, Gid: e.owner, Size: int64(len(e.data)), ModTime: r.time,
		}
		if e.dir {
			header.Typeflag, header.Name = tar.TypeDir, name+"/"
		}
		if err := archive.WriteHeader(header); err != nil {
			return err
		}
		if _, err := archive.Write(e.data); err != nil {
			return err
		}
	}
	return archive.Close()
}
