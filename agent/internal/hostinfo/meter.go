package hostinfo

import (
	"bytes"
	"os"
	"strconv"
	"syscall"

	"github.com/beckon-fleet/beckon/api"
)

// Meter measures what is used of a machine. Its looks are compared with each
// other, so that a first one knows less.
type Meter struct {
	Root string // the machine's; "" is this one
	Dir  string // on the disk that counts

	busy, all int64 // ticks of all cores until the last look
}

// Read looks at the machine. What it does not tell is absent.
func (m *Meter) Read() *api.NodeMetrics {
	used := &api.NodeMetrics{CPUPct: m.cpu()}
	total, free := memory(m.Root)
	if total > 0 && free >= 0 && free <= total {
		used.MemUsed = new(total - free)
	}
	var disk syscall.Statfs_t
	if syscall.Statfs(m.Dir, &disk) == nil {
		used.DiskUsed = new(int64(disk.Blocks-disk.Bfree) * int64(disk.Bsize))
	}
	return used
}

// cpu is how busy all cores were since the last look, in percent.
func (m *Meter) cpu() *float64 {
	// user nice system idle iowait irq softirq steal; what follows is in these.
	var ticks [8]int64
	head, err := beginning(m.Root + "/proc/stat")
	line, found := bytes.CutPrefix(head, []byte("cpu "))
	if err != nil || !found {
		return nil
	}
	line, _, _ = bytes.Cut(line, []byte("\n"))
	all, at := int64(0), 0
	for field := range bytes.FieldsSeq(line) {
		if at < len(ticks) {
			ticks[at] = number(field)
			all += ticks[at]
		}
		at++
	}
	busy := all - ticks[3] - ticks[4]
	moreBusy, more, first := busy-m.busy, all-m.all, m.all == 0
	m.busy, m.all = busy, all
	if first || more <= 0 || moreBusy < 0 || moreBusy > more { // a waiting core's ticks may count back
		return nil
	}
	return new(float64(1000*moreBusy/more) / 10)
}

// memory is how much there is, and how much of it could be had now; below 0 is
// not known.
func memory(root string) (total, available int64) {
	total, available = -1, -1
	head, err := beginning(root + "/proc/meminfo")
	if err != nil {
		return total, available
	}
	for line := range bytes.Lines(head) {
		name, value, _ := bytes.Cut(line, []byte(":"))
		kib := number(bytes.TrimSuffix(bytes.TrimSpace(value), []byte(" kB")))
		switch string(name) {
		case "MemTotal":
			total = kib << 10
		case "MemAvailable":
			available = kib << 10
		}
	}
	return total, available
}

// number is -1 where there is none.
func number(text []byte) int64 {
	n, err := strconv.ParseInt(string(text), 10, 64)
	if err != nil {
		return -1
	}
	return n
}

// beginning is that of a file of the kernel's, which is much longer on a large
// machine.
func beginning(path string) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	head := make([]byte, 256)
	n, err := file.Read(head)
	return head[:n], err
}
