package cli

import (
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

// volumePage returns the empty volume "data" of the app web on each node.
func volumePage(nodes ...string) (page api.Page[api.Volume]) {
	for _, node := range nodes {
		page.Items = append(page.Items, api.Volume{
			ID: "vol_" + node, Node: node, ReportedAt: serverTime,
			VolumeStatus: api.VolumeStatus{App: "web", Key: "data", Location: "/data", SizeBytes: new(int64)},
		})
	}
	return page
}

func TestListVolumes(t *testing.T) {
	f, page := newFakeServer(t), volumePage("web-1", "web-2")
	page.Items[1].SizeBytes, page.Items[1].InUse = nil, true
	stub(f, api.ListVolumes, page)
	code, out, errOut := f.run("volume list")
	checkOutput(t, "volume list", code, out, errOut, 0, lines(
		"APP  VOLUME  NODE   SIZE  STATUS  REPORTED  LOCATION",
		"web  data    web-1  0 B   unused  now       /data",
		"web  data    web-2  -     in use  now       /data",
	), "")
}

func TestRemoveVolumeFromSeveralNodes(t *testing.T) {
	f := newFakeServer(t)
	stub(f, api.ListVolumes, volumePage("web-1", "web-2"))
	stub(f, api.DeleteVolume, api.AppCommands{}, api.Errorf(api.VolumeInUse, "in use on web-2"))
	code, out, errOut := f.run("volume remove web data")
	checkOutput(t, "ambiguous", code, out, errOut, 2, "",
		"beckon: volume data exists on 2 nodes; specify --node or --all-nodes\n")
	if strings.Contains(lines(f.requests...), "DELETE") {
		t.Errorf("sent %q, want no DELETE request", f.requests)
	}
	code, out, errOut = f.run("volume remove web data --all-nodes")
	checkOutput(t, "partial failure", code, out, errOut, 5, "", lines(
		"beckon: in use on web-2",
		"hint: deletion has already started on 1 node; check with: beckon volume list --app web"))
}

func TestRemoveVolumesOfRemovedApp(t *testing.T) {
	f := newFakeServer(t)
	stub(f, api.GetApp, api.Errorf(api.NotFound, "app not found"))
	stub(f, api.DeleteApp, api.AppCommands{})
	code, _, errOut := f.run("app remove web --volumes")
	if code != 0 || !strings.Contains(f.lastRequest(), "/apps/web?volumes=true") {
		t.Errorf("exit code %d (%q) after %q, want a request to delete the volumes", code, errOut, f.requests)
	}
}
