package hostinfo

import (
	"bytes"
	"os"
	"strconv"
	"syscall"

	"github.com/beckon-fleet/beckon/api"
)

// Meter measures a machine's resource usage. CPU usage is computed between
// readings, so the first reading omits it.
type Meter struct {
	Root string // prefix for /proc paths; empty except in tests
	Dir  string // a directory on the file system to measure

	busyTicks, totalTicks int64 // summed over all cores at the previous reading
}

// Read returns the current usage. Values that cannot be measured are nil.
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

// cpu returns the utilization of all cores since the previous reading, in
// percent.
func (m *Meter) cpu() *float64 {
	// The columns are user, nice, system, idle, iowait, irq, softirq and steal.
	// The guest columns that follow are already included in these.
	var ticks [8]int64
	head, err := readHead(m.Root + "/proc/stat")
	line, found := bytes.CutPrefix(head, []byte("cpu "))
	if err != nil || !found {
		return nil
	}
	line, _, _ = bytes.Cut(line, []byte("\n"))
	total, column := int64(0), 0
	for field := range bytes.FieldsSeq(line) {
		if column < len(ticks) {
			ticks[column] = parseInt(field)
			total += ticks[column]
		}
		column++
	}
	busy := total - ticks[3] - ticks[4]
	first := m.totalTicks == 0
	busyDelta, totalDelta := busy-m.busyTicks, total-m.totalTicks
	m.busyTicks, m.totalTicks = busy, total
	if first || totalDelta <= 0 || busyDelta < 0 || busyDelta > totalDelta { // iowait can decrease
		return nil
	}
	return new(float64(1000*busyDelta/totalDelta) / 10)
}

// memory returns the total and available memory in bytes. Negative values mean
// unknown.
func memory(root string) (total, available int64) {
	total, available = -1, -1
	head, err := readHead(root + "/proc/meminfo")
	if err != nil {
		return total, available
	}
	for line := range bytes.Lines(head) {
		name, value, _ := bytes.Cut(line, []byte(":"))
		kib := parseInt(bytes.TrimSuffix(bytes.TrimSpace(value), []byte(" kB")))
		switch string(name) {
		case "MemTotal":
			total = kib << 10
		case "MemAvailable":
			available = kib << 10
		}
	}
	return total, available
}

// parseInt returns -1 if text is not a number.
func parseInt(text []byte) int64 {
	n, err := strconv.ParseInt(string(text), 10, 64)
	if err != nil {
		return -1
	}
	return n
}

// readHead reads the first 256 bytes of a /proc file, which can be very long on
// a large machine.
func readHead(path string) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	head := make([]byte, 256)
	n, err := file.Read(head)
	return head[:n], err
}
