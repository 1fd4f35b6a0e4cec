package app

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/engine"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

func TestDataIsDeletedOnlyOnRequest(t *testing.T) {
	hostDir := t.TempDir()
	b := newProject(t, `
name: store
services:
  db:
    image: example.test/db:1
    command: [sh, -c, $SERVE]
    ports: [80]
    volumes: ["named:/v/named", /v/anonymous, "./uploads:/v/relative", "shared:/v/external", "`+hostDir+`:/v/host"]
volumes:
  named: {driver: local}
  shared: {external: true}
`)
	b.Engine.Import(engine.Image{Name: "example.test/db:1", Instructions: []string{"VOLUME /v/image"}})
	b.BeckonFails("shared", "deploy")
	b.Engine.Docker("volume", "create", "shared")
	b.Beckon("deploy")
	b.Exec("store", "db", `cd /v; for dir in *; do echo $dir >$dir/file; done`)
	const all = "anonymous external host image named relative"

	b.Beckon("app", "env", "set", "store", "A=1")
	expectEqual(t, "data after a redeploy", b.Exec("store", "db", "cat /v/*/file | xargs"), all)
	b.Beckon("app", "stop", "store")
	b.BeckonFails("in use", "volume", "remove", "store", "named")
	b.Beckon("app", "remove", "store")
	wait.For(t, "four unused volumes with sizes", func() error {
		volumes := testfleet.Must(b.Server, api.ListVolumes, api.ListVolumesRequest{App: "store"}).Items
		for _, v := range volumes {
			if v.InUse || v.SizeBytes == nil || *v.SizeBytes == 0 {
				return fmt.Errorf("volume is %+v", v)
			}
		}
		if len(volumes) != 4 {
			return fmt.Errorf("volumes are %+v", volumes)
		}
		return nil
	})
	b.Beckon("volume", "remove", "store", "named")
	b.Beckon("deploy")
	expectEqual(t, "data after removing the app and one volume",
		b.Exec("store", "db", "cat /v/*/file | xargs"), "anonymous external host image relative")

	b.Beckon("app", "remove", "store", "--volumes")
	b.Beckon("deploy")
	expectEqual(t, "data after removal with --volumes", b.Exec("store", "db", "cat /v/*/file | xargs"), "external host")
}

func TestWritableMountMergesChanges(t *testing.T) {
	testenv.SkipUnlessFull(t)
	b := newProject(t, `
name: wiki
services:
  web: {image: $BUSYBOX, user: nobody, command: [sh, -c, $SERVE], ports: [80], volumes: ["./pages:/pages"]}
`)
	pages := func() string { return b.Exec("wiki", "web", "cat /pages/* | xargs") }
	b.Write("pages/a", "a1\n")
	b.Write("pages/b", "b1\n")
	b.Beckon("deploy")
	b.Exec("wiki", "web", "echo b-node >/pages/b; echo c-node >/pages/c")
	b.Write("pages/a", "a2\n")
	b.Beckon("deploy")
	expectEqual(t, "pages", pages(), "a2 b-node c-node")

	b.Write("pages/b", "b2\n")
	b.BeckonFails("pages/b", "deploy")
	expectEqual(t, "pages after a conflict", pages(), "a2 b-node c-node")
	b.Beckon("deploy", "--file-conflicts", "local")
	expectEqual(t, "pages after resolving the conflict", pages(), "a2 b2 c-node")

	// A symbolic link that the container creates must not expose the host.
	hostDir := t.TempDir()
	b.Exec("wiki", "web", "ln -s "+hostDir+" /pages/link")
	b.Write("pages/link/file", "escaped")
	b.Edit("compose.yaml", "./pages:", "./pages/link:")
	b.BeckonFails("pages/link", "deploy")
	if _, err := os.Stat(filepath.Join(hostDir, "file")); !os.IsNotExist(err) {
		t.Errorf("the deploy followed a link out of the app's directory (stat error: %v)", err)
	}
}
