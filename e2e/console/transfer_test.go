package console

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/browser"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// TestImportAndExport uploads a dump through a proxy that limits bodies to 1 MB and
// loses the response to the second chunk. It then downloads the dump again.
func TestImportAndExport(t *testing.T) {
	testenv.SkipUnlessFull(t)
	f := newFleet(t, 2*time.Minute, func(f *fleet) {
		f.add(machine{name: "db-1", site: "berlin", role: "database", cores: 2, cpu: 0.5, memory: 0.5, disk: 0.5})
		f.waitForUsage()
		simfleet.Must(f.Fleet, api.CreateDatabase, api.CreateDatabaseRequest{Name: "orders"})
	})
	var dump strings.Builder
	for i := 0; dump.Len() < 3*api.TransferChunkBytes; i++ {
		fmt.Fprintf(&dump, "INSERT INTO orders VALUES (%d);\n", i)
	}
	path := filepath.Join(t.TempDir(), "orders.sql")
	if err := os.WriteFile(path, []byte(dump.String()), 0o600); err != nil {
		t.Fatal(err)
	}

	server, _ := url.Parse(serveOnLoopback(t, f.Fleet))
	proxy := httputil.NewSingleHostReverseProxy(server)
	var chunks atomic.Int32
	front := httptest.NewServer(http.MaxBytesHandler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut && chunks.Add(1) == 2 {
			proxy.ServeHTTP(httptest.NewRecorder(), r)
			http.Error(w, "upstream timed out", http.StatusBadGateway)
			return
		}
		proxy.ServeHTTP(w, r)
	}), 1e6))
	t.Cleanup(front.Close)

	b := browser.New(t, front.URL)
	b.Allow("status of 502")
	b.Open("/databases/orders")
	signIn(b, f.Token)
	b.Click("Import a file")
	b.ChooseFile("[data-upload]", path)
	b.Click("Show curl")
	b.WaitForText("#dialog pre", "YOUR_TRANSFER_ID")
	b.Click("Upload and import")
	b.WaitForText("#dialog .error", "The upload stopped: HTTP status 502. Submit again to resume.")
	b.Click("Upload and import")
	b.WaitForText("h1 .status", "Succeeded")
	if n := chunks.Load(); n != 4 {
		t.Errorf("the browser sent %d chunks, want each of the 4 once", n)
	}

	b.Click("View database")
	b.Click("Export")
	b.ClickOn("#dialog .primary")
	b.WaitForText("main .actions", "Download")
	taken := simfleet.Must(f.Fleet, api.ListBackups, api.ListBackupsRequest{}).Items[0].CreatedAt
	if got := b.Download("Download", taken.Format("orders-20060102-150405.dump")); got != dump.String() {
		t.Errorf("downloaded %d bytes that differ from the %d uploaded", len(got), dump.Len())
	}
}
