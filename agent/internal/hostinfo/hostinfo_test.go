package hostinfo_test

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/agent/internal/hostinfo"
	"github.com/beckon-fleet/beckon/api"
)

const (
	etc  = "etc/machine-id"
	dbus = "var/lib/dbus/machine-id"
	idA  = "0123456789abcdef0123456789abcdef"
	idB  = "fedcba9876543210fedcba9876543210"
)

func hashed(id string) string {
	sum := sha256.Sum256([]byte("beckon-machine:v1:" + id))
	return hex.EncodeToString(sum[:])
}

// Golden images and misconfigured machines share placeholder IDs, which must be
// treated as missing.
func TestMachineID(t *testing.T) {
	for name, c := range map[string]struct {
		files map[string]string
		want  string
	}{
		"systemd format":       {map[string]string{etc: idA + "\n"}, hashed(idA)},
		"without a line break": {map[string]string{etc: idA}, hashed(idA)},
		"upper case":           {map[string]string{etc: strings.ToUpper(idA)}, hashed(idA)},
		"both":                 {map[string]string{etc: idA, dbus: idB}, hashed(idA)},
		"dbus only":            {map[string]string{dbus: idB}, hashed(idB)},
		"none":                 {nil, ""},
		"empty":                {map[string]string{etc: "", dbus: idB}, hashed(idB)},
		"only a line break":    {map[string]string{etc: "\n"}, ""},
		"uninitialized":        {map[string]string{etc: "uninitialized\n", dbus: idB}, hashed(idB)},
		"zeros":                {map[string]string{etc: strings.Repeat("0", 32)}, ""},
		"one repeated digit":   {map[string]string{etc: strings.Repeat("f", 32)}, ""},
		"too short":            {map[string]string{etc: idA[:16]}, ""},
		"too long":             {map[string]string{etc: idA + idA}, ""},
		"odd length":           {map[string]string{etc: idA[:31]}, ""},
		"as a UUID":            {map[string]string{etc: "01234567-89ab-cdef-0123-456789abcdef"}, ""},
		"NULs":                 {map[string]string{etc: strings.Repeat("\x00", 32)}, ""},
		"two lines":            {map[string]string{etc: idA + "\n" + idB}, ""},
		"directory":            {map[string]string{etc + "/x": "", dbus: idB}, hashed(idB)},
	} {
		root := t.TempDir()
		for path, text := range c.files {
			path = filepath.Join(root, path)
			if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		got := hostinfo.MachineID(root)
		if got != c.want {
			t.Errorf("%s: MachineID() = %q, want %q", name, got, c.want)
		}
		err := (api.JoinRequest{Token: "t", CSR: "c", MachineID: got}).Validate()
		if err != nil || strings.Contains(got, idA) {
			t.Errorf("%s: got %q, %v; want a value that hides the raw machine ID", name, got, err)
		}
	}
}

func TestCapacity(t *testing.T) {
	got, err := hostinfo.Capacity(t.TempDir())
	if err != nil || got.Validate() != nil || got.CPUCores != runtime.NumCPU() ||
		got.MemBytes < 64<<20 || got.DiskBytes < 64<<20 {
		t.Errorf("got %+v, %v; want a plausible capacity", got, err)
	}
	_, err = hostinfo.Capacity(filepath.Join(t.TempDir(), "none"))
	if err == nil || !strings.Contains(err.Error(), "none") {
		t.Errorf("Capacity(missing directory) = %v, want an error naming it", err)
	}
}

// The reported values pass heartbeat validation with no fields dropped.
func TestHelloAndProcessStatsAreValid(t *testing.T) {
	req := api.HeartbeatRequest{
		CPUCores: 1, MemBytes: 1, DiskBytes: 1, Hello: hostinfo.Hello(), Process: hostinfo.ProcessStats(),
	}
	data, err := json.Marshal(req)
	if err != nil {
		t.Fatal(err)
	}
	var got api.HeartbeatRequest
	if err := json.Unmarshal(data, &got); err != nil || len(got.Dropped) != 0 || got.Validate() != nil {
		t.Fatalf("%s: dropped fields %v, err = %v", data, got.Dropped, err)
	}
	reencoded, err := json.Marshal(got)
	if err != nil || string(reencoded) != string(data) {
		t.Errorf("JSON round trip changed %s to %s (error: %v)", data, reencoded, err)
	}
	h := got.Hello
	if h.OS != runtime.GOOS || h.Arch != runtime.GOARCH ||
		h.Hostname != hostinfo.Hostname() || h.Installation == nil || h.Tier != nil {
		t.Errorf("hello = %+v, want this host's details and no tier", h)
	}
	if got.Process.Goroutines < 1 {
		t.Errorf("process stats = %+v, want at least one goroutine", got.Process)
	}
	if runtime.GOOS == "linux" && (h.Kernel == "" || h.BootID == "" || got.Process.RSSBytes < 1<<20) {
		t.Errorf("kernel, boot ID or RSS is missing on Linux: %s", data)
	}
}

func TestInstallation(t *testing.T) {
	t.Setenv("INVOCATION_ID", "0123")
	if kind := hostinfo.Hello().Installation.Kind; kind != "systemd" {
		t.Errorf("kind = %s, want systemd", kind)
	}
	t.Setenv("INVOCATION_ID", "")
	if kind := hostinfo.Hello().Installation.Kind; kind != "container" && kind != "manual" {
		t.Errorf("kind = %s, want container or manual", kind)
	}
}
