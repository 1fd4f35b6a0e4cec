// Package suite holds the fixtures that all tests of an end-to-end suite share:
// the compiled binaries and the test image. Each is created on first use. A
// suite that uses them must call [Main] from TestMain.
package suite

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/e2e/harness/build"
	"github.com/beckon-fleet/beckon/e2e/harness/dockerenv"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
)

var (
	binaries build.Binaries
	image    dockerenv.Image
)

// Main runs the tests, removes the shared fixtures and exits.
func Main(m *testing.M) {
	code := m.Run()
	if err := errors.Join(image.Remove(), binaries.Remove()); err != nil {
		fmt.Fprintln(os.Stderr, "remove fixtures:", err)
		code = max(code, 1)
	}
	os.Exit(code)
}

// BinDir returns the directory that contains the Beckon binaries. It skips the
// test under go test -short. See [build.Binaries.Dir].
func BinDir(t testing.TB) string {
	t.Helper()
	testenv.SkipIfShort(t)
	return binaries.Dir(t)
}

// Image returns the name of the test image. It requires Docker.
func Image(t testing.TB) string {
	t.Helper()
	dockerenv.Require(t)
	name, err := image.Name()
	if err != nil {
		t.Fatal(err)
	}
	return name
}

// NewFleet returns a fleet on free loopback ports. Its server is not started.
func NewFleet(t testing.TB) *testfleet.Fleet {
	t.Helper()
	return testfleet.New(t, testfleet.Config{
		BinDir: BinDir(t), AgentAddr: proc.FreeAddr(t), OperatorAddr: proc.FreeAddr(t),
	})
}

// UploadArchive uploads the test app for use with the process runtime. Its
// command is ./program.
func UploadArchive(t *testing.T, fleet *testfleet.Fleet) *api.Archive {
	t.Helper()
	path, err := image.Archive()
	if err != nil {
		t.Fatal(err)
	}
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	info, err := f.Stat()
	if err != nil {
		t.Fatal(err)
	}
	operator := client.New(fleet.URL, http.DefaultTransport, http.Header{"Authorization": {"Bearer " + fleet.Token}})
	file, err := client.Upload[api.PutFileResponse](context.Background(), operator, api.PutFile, nil, f, info.Size())
	if err != nil {
		t.Fatal(err)
	}
	return &api.Archive{FileID: file.ID}
}

// ExpectContains reports an error for each of wants that output does not contain.
func ExpectContains(t testing.TB, output string, wants ...string) {
	t.Helper()
	for _, want := range wants {
		if !strings.Contains(output, want) {
			t.Errorf("output does not contain %q:\n%s", want, output)
		}
	}
}
