package upstream

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"testing"
)

var web = Backend{"shop", "web", 80}

func set(t *testing.T, d Dir, b Backend, p Pool) {
	t.Helper()
	if err := d.Set(b, p); err != nil {
		t.Fatal(err)
	}
}

// wantFiles checks the address files of the backend web. want maps a file content to
// the number of files that have it. An unreadable file counts as empty.
func wantFiles(t *testing.T, d Dir, want map[string]int) {
	t.Helper()
	got := map[string]int{}
	for _, path := range d.Files(web) {
		data, _ := os.ReadFile(path)
		got[string(data)]++
	}
	if !maps.Equal(got, want) {
		t.Errorf("files = %v, want %v", got, want)
	}
}

func TestSetAndPrune(t *testing.T) {
	d, other := Dir(t.TempDir()), Backend{"shop", "admin", 80}
	set(t, d, other, Pool{})
	set(t, d, web, Pool{Endpoints: []Endpoint{{"a", "10.0.0.1:80", 0}, {"b", "[fd00::2]:80", 0}}})
	wantFiles(t, d, map[string]int{"10.0.0.1:80": 60, "[fd00::2]:80": 60})
	set(t, d, web, Pool{Starting: true})
	wantFiles(t, d, map[string]int{retryAddress: 120})
	set(t, d, web, Pool{})

	if err := errors.Join(d.PruneAddresses("shop", []string{"a"}), d.PrunePools([]Backend{web})); err != nil {
		t.Fatal(err)
	}
	wantFiles(t, d, map[string]int{rejectAddress: 120})
	if a, b := d.Addresses("shop", "a"), d.Addresses("shop", "b"); fmt.Sprint(a, b) != "[10.0.0.1:80] []" {
		t.Errorf("Addresses() = %v and %v, want only that of the instance that still exists", a, b)
	}
	if d.Exists(other) {
		t.Error("a pruned backend still exists")
	}
}

func TestEndpointsReturnsWhatWasSet(t *testing.T) {
	d := Dir(t.TempDir())
	for _, p := range []Pool{
		{Endpoints: []Endpoint{{"a", "10.0.0.1:80", 42}, {"b", "[fd00::2]:80", 0}}}, {Starting: true}, {},
	} {
		set(t, d, web, p)
		if got := d.Endpoints(web); !slices.Equal(got, p.Endpoints) {
			t.Errorf("Endpoints() = %v, want %v", got, p.Endpoints)
		}
	}
}

func TestAddressDisappearsWithItsProcess(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("requires /proc")
	}
	d, cmd := Dir(t.TempDir()), exec.CommandContext(t.Context(), "sleep", "60")
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	set(t, d, web, Pool{Endpoints: []Endpoint{{"a", "10.0.0.1:80", cmd.Process.Pid}}})
	wantFiles(t, d, map[string]int{"10.0.0.1:80": 120})
	cmd.Process.Kill()
	cmd.Wait()
	wantFiles(t, d, map[string]int{"": 120})
}
