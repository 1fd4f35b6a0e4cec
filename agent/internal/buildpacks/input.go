package buildpacks

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// modTime is the modification time that the buildpacks lifecycle (the binary that
// runs the buildpacks) gives to the files of an image.
var modTime = time.Date(1980, time.January, 1, 0, 0, 1, 0, time.UTC)

// checkInput rejects variables and secrets whose names cannot be file names.
func checkInput(in api.BuildInput) error {
	names := slices.AppendSeq(slices.Collect(maps.Keys(in.Settings.Args)), maps.Keys(in.Secrets))
	for _, name := range names {
		if name == "." || name == ".." || strings.Contains(name, "/") {
			return fmt.Errorf("%q cannot be the name of a variable or secret in a buildpacks build", name)
		}
	}
	return nil
}

// writeInput writes a tar archive of everything that the lifecycle reads, and of
// the directories that it writes to. runLayout holds the run image (the base of the
// app's image) in OCI layout.
func writeInput(w io.Writer, req Request, builder builderImage, runLayout fs.FS) error {
	a := archive{tar.NewWriter(w), builder.uid, builder.gid}
	dirs := []string{layersDir, cacheDir, platformDir, platformDir + "/env", secretsDir}
	runDir := layoutPath(builder.runImage)
	for dir := path.Dir(runDir); dir != "/"; dir = path.Dir(dir) {
		dirs = append(dirs, dir)
	}
	slices.Sort(dirs) // parents first
	var err error
	for _, dir := range dirs {
		err = errors.Join(err, a.add(tar.Header{Typeflag: tar.TypeDir, Name: dir, Mode: 0o755}, nil))
	}
	for name, value := range req.Input.Settings.Args {
		err = errors.Join(err, a.addFile(platformDir+"/env/"+name, value))
	}
	for id, content := range req.Input.Secrets {
		err = errors.Join(err, a.addFile(secretsDir+"/"+id, string(content)))
	}
	if err == nil {
		err = a.addTree(runDir, runLayout)
	}
	if err == nil {
		err = a.addTree(appDir, req.Source.FS())
	}
	if err != nil {
		return fmt.Errorf("copy files to the build container: %w", err)
	}
	return a.w.Close()
}

// An archive writes files that belong to the builder image's unprivileged user.
type archive struct {
	w        *tar.Writer
	uid, gid int
}

func (a archive) add(h tar.Header, content io.Reader) error {
	h.Name, h.Uid, h.Gid, h.ModTime = strings.TrimPrefix(h.Name, "/"), a.uid, a.gid, modTime
	err := a.w.WriteHeader(&h)
	if err == nil && content != nil {
		_, err = io.Copy(a.w, content)
	}
	return err
}

func (a archive) addFile(name, content string) error {
	return a.add(tar.Header{Name: name, Mode: 0o400, Size: int64(len(content))}, strings.NewReader(content))
}

// addTree adds src as dir, without following symbolic links. It makes the files
// readable by everyone, because the run image may use a different user than the
// builder image.
func (a archive) addTree(dir string, src fs.FS) error {
	return fs.WalkDir(src, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		h := tar.Header{Name: path.Join(dir, name), Mode: 0o755}
		switch entry.Type() {
		case fs.ModeDir:
			h.Typeflag = tar.TypeDir
			return a.add(h, nil)
		case fs.ModeSymlink:
			h.Typeflag = tar.TypeSymlink
			if h.Linkname, err = fs.ReadLink(src, name); err != nil {
				return err
			}
			return a.add(h, nil)
		}
		f, err := src.Open(name)
		if err != nil {
			return err
		}
		defer f.Close()
		info, err := f.Stat()
		if err != nil {
			return err
		}
		if h.Size = info.Size(); info.Mode()&0o100 == 0 {
			h.Mode = 0o644
		}
		return a.add(h, f)
	})
}
