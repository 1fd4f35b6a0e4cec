package docker

import (
	"errors"
	"os"
	"slices"

	"github.com/beckon-fleet/beckon/agent/internal/disk"
	"github.com/dustin/go-humanize"
	"github.com/moby/moby/api/types/system"
)

// storageDirs returns the directories in which an engine may store images. The
// engine does not report the directory of the containerd image store, so this
// includes its default.
func storageDirs(info system.Info) []string {
	dirs := []string{info.DockerRootDir}
	if slices.Contains(info.DriverStatus, [2]string{"driver-type", "io.containerd.snapshotter.v1"}) {
		dirs = append(dirs, "/var/lib/containerd")
	}
	return dirs
}

// checkSpace returns [DiskFull] if the engine is known to lack the space for layers
// with the given compressed size in bytes, which is 0 if unknown. The engine stores
// each layer twice while it extracts it.
func (f features) checkSpace(size int64) error {
	need := max(2*size, 1)
	var err error
	for _, dir := range f.storageDirs {
		free, statErr := disk.Available(dir, 0)
		switch {
		case errors.Is(statErr, os.ErrNotExist):
		case statErr != nil || free >= need:
			return nil
		default:
			err = errorf(DiskFull, "not enough disk space in %s for the image: it needs at least %s free",
				dir, humanize.Bytes(uint64(need+disk.MinFreeBytes)))
		}
	}
	return err
}
