package main

import (
	"bytes"
	"context"
	"errors"
	"os"
	"strconv"
	"syscall"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/hostinfo"
)

const (
	afterStart = 10 * time.Second // all is connected by then
	slimPace   = 10 * time.Minute
	plump      = 14 << 20 // bytes of memory, which a resting agent stays below
)

// staySlim gives memory back whenever the agent has more than it needs at rest:
// parts of the program are used by its start and by commands only. It ends with
// ctx.
func staySlim(ctx context.Context) {
	next := time.NewTimer(afterStart)
	defer next.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-next.C:
		}
		if hostinfo.Self().RSSBytes > plump && giveBack() != nil {
			return // this system has no way to, and will have none
		}
		next.Reset(slimPace)
	}
}

// pageOut is MADV_PAGEOUT of Linux 5.4 and newer. It loses nothing: what is
// needed again is read again.
const pageOut = 21

// giveBack has the system take the pages of the program itself out of memory.
func giveBack() (failed error) {
	path, err := os.Executable()
	if err != nil {
		return err
	}
	maps, err := os.ReadFile("/proc/self/maps")
	if err != nil {
		return err
	}
	for line := range bytes.Lines(maps) { // "00400000-00999000 r-xp 00000000 fe:00 10167170   /usr/bin/beckon-agent"
		fields := bytes.Fields(line)
		if len(fields) < 6 || string(fields[5]) != path || bytes.ContainsRune(fields[1], 'w') {
			continue
		}
		from, to, _ := bytes.Cut(fields[0], []byte("-"))
		begin, beginErr := strconv.ParseUint(string(from), 16, 64)
		end, endErr := strconv.ParseUint(string(to), 16, 64)
		failed = errors.Join(failed, beginErr, endErr)
		if _, _, errno := syscall.Syscall(syscall.SYS_MADVISE, uintptr(begin), uintptr(end-begin), pageOut); errno != 0 {
			failed = errors.Join(failed, errno)
		}
	}
	return failed
}
