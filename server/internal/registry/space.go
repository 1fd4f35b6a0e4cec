package registry

import (
	"fmt"
	"io"
	"syscall"
)

const (
	// minFreeBytes is the disk space that uploads leave for the server's database.
	minFreeBytes = 256 << 20
	// spaceCheckBytes is how much an upload may write between checks.
	spaceCheckBytes = 4 << 20
)

// spaceGuard is a reader that fails with ENOSPC once the disk that holds dir is
// almost full.
type spaceGuard struct {
	content   io.Reader
	dir       string
	allowance int // bytes until the next check
}

func (g *spaceGuard) Read(p []byte) (int, error) {
	if g.allowance <= 0 {
		var stat syscall.Statfs_t
		if err := syscall.Statfs(g.dir, &stat); err != nil {
			return 0, fmt.Errorf("check free disk space: %w", err)
		}
		if int64(stat.Bavail)*int64(stat.Bsize) < minFreeBytes {
			return 0, syscall.ENOSPC
		}
		g.allowance = spaceCheckBytes
	}
	n, err := g.content.Read(p)
	g.allowance -= n
	return n, err
}
