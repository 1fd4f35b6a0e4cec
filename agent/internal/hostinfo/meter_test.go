package hostinfo_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/agent/internal/hostinfo"
)

// A value that cannot be measured is omitted. It is never reported as 0, NaN or
// more than the capacity.
func TestMeter(t *testing.T) {
	root := t.TempDir()
	if err := os.Mkdir(filepath.Join(root, "proc"), 0o700); err != nil {
		t.Fatal(err)
	}
	meter := hostinfo.Meter{Root: root, Dir: filepath.Join(root, "none")}
	otherLines := "\ncpu0 1 2 3 4\nintr " + strings.Repeat("0 ", 5000)
	for _, tt := range []struct{ name, stat, meminfo, want string }{
		{"empty files", "", "", `{}`},
		{
			"first reading", "cpu  100 0 100 700 100 0 0 0 50 0" + otherLines,
			"MemTotal: 1000 kB\nMemFree: 1 kB\nMemAvailable: 400 kB\n", `{"mem_used":614400}`,
		},
		{
			"25% busy", "cpu  110 5 105 740 120 0 0 0 50 0" + otherLines,
			"MemTotal: 1000 kB\nMemAvailable: 0 kB\n", `{"cpu_pct":25,"mem_used":1024000}`,
		},
		{"no elapsed ticks", "cpu  110 5 105 740 120 0 0 0 50 0" + otherLines, "MemTotal: 1000 kB\nMemFree: 1 kB\n", `{}`},
		{
			"100% busy", "cpu  200 5 115 740 120 0 0 0 50 0" + otherLines,
			"MemTotal: 1000 kB\nMemAvailable: 2000 kB\n", `{"cpu_pct":100}`,
		},
		{"idle", "cpu  200 5 115 840 120 0 0 0 50 0", "MemAvailable: 2000 kB\n", `{"cpu_pct":0}`},
		{"33% busy", "cpu  210 5 115 850 130 0 0 0 50 0", "MemTotal: ? kB\nMemAvailable: 7 kB\n", `{"cpu_pct":33.3}`},
		{"decreasing ticks", "cpu  220 5 115 800 130 0 0 0 50 0", "x", `{}`},
		{"50% busy after a decrease", "cpu  230 5 115 810 130 0 0 0 50 0", "x", `{"cpu_pct":50}`},
		{"unknown format", "btime 7", "x", `{}`},
	} {
		for name, text := range map[string]string{"stat": tt.stat, "meminfo": tt.meminfo} {
			if err := os.WriteFile(filepath.Join(root, "proc", name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if got, err := json.Marshal(meter.Read()); err != nil || string(got) != tt.want {
			t.Errorf("%s: Read() = %s, %v; want %s", tt.name, got, err, tt.want)
		}
	}
}

func TestMeterOnHost(t *testing.T) {
	capacity, err := hostinfo.Capacity(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	used := (&hostinfo.Meter{Dir: t.TempDir()}).Read()
	if used.CPUPct != nil || used.DiskUsed == nil || *used.DiskUsed <= 0 || *used.DiskUsed > capacity.DiskBytes {
		t.Errorf("implausible usage %+v for capacity %+v", used, capacity)
	}
	if used.MemUsed != nil && (*used.MemUsed <= 0 || *used.MemUsed >= capacity.MemBytes) {
		t.Errorf("MemUsed = %d, want between 0 and %d", *used.MemUsed, capacity.MemBytes)
	}
}
