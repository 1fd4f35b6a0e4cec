package database

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/engine"
	"github.com/beckon-fleet/beckon/e2e/harness/repofile"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testbed"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// filesApp is a Compose file with a volume of each kind. The web service has no restart
// policy, so only the agent, and not Docker, can restart it.
const filesApp = `
name: files
services:
  web:
    image: ` + testbed.BusyBox + `
    restart: "no"
    x-beckon: {min_ready: 1s}
    volumes: [data:/data, /cache, ./uploads:/uploads, ./acme.json:/acme.json]
  other:
    image: ` + testbed.BusyBox + `
    x-beckon: {min_ready: 1s}
volumes:
  data:
`

func deployFiles(b *testbed.Testbed, flags ...string) {
	b.Write("files.yaml", filesApp)
	b.Write("uploads/logo", "uploaded")
	b.Write("acme.json", "uploaded")
	b.Beckon(append([]string{"deploy", "-f", "files.yaml", "--node", b.Node.Name}, flags...)...)
}

func newFilesTestbed(t *testing.T) *testbed.Testbed {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	b := testbed.New(t, suite.BinDir(t), engine.Docker)
	deployFiles(b)
	return b
}

// writeFiles fills a directory in the web service with new, random content.
func writeFiles(b *testbed.Testbed, dir string) {
	b.Exec("files", "web", "cd "+dir+` && rm -rf d hard link && mkdir d && head -c 99999 /dev/urandom > d/file &&
		touch new-$RANDOM && ln d/file hard && ln -s /etc/passwd link && chown -R 999:998 . && chmod 4750 hard`)
}

// describeFiles returns the metadata and checksums of files in the web service.
func describeFiles(b *testbed.Testbed, paths string) string {
	return b.Exec("files", "web", fmt.Sprintf(
		`find %[1]s | sort | xargs stat -c '%%N %%a %%u:%%g %%h %%Y'; find %[1]s -type f | sort | xargs md5sum`,
		paths))
}

func expectFiles(t *testing.T, b *testbed.Testbed, paths, want string) {
	t.Helper()
	if got := describeFiles(b, paths); got != want {
		t.Fatalf("files are\n%s\nwant\n%s", got, want)
	}
}

func startTime(b *testbed.Testbed, service string) string {
	return b.Engine.Docker("inspect", "--format", "{{.State.StartedAt}}", b.Container("files", service))
}

// waitForVolume returns a volume once b's node has reported it.
func waitForVolume(t *testing.T, b *testbed.Testbed, app, key string) (volume api.Volume) {
	t.Helper()
	wait.For(t, "the volume "+key, func() error {
		all := testfleet.Must(b.Server, api.ListVolumes, api.ListVolumesRequest{App: app, Node: b.Node.ID}).Items
		i := slices.IndexFunc(all, func(v api.Volume) bool { return v.Key == key })
		if i < 0 {
			return fmt.Errorf("volumes are %+v", all)
		}
		volume = all[i]
		return nil
	})
	return volume
}

func newestVolumeBackup(t *testing.T, b *testbed.Testbed, kind api.BackupKind) string {
	t.Helper()
	newest := testfleet.Must(b.Server, api.ListBackups, api.ListBackupsRequest{}).Items[0]
	if newest.Kind != kind || newest.State != api.BackupSucceeded {
		t.Fatalf("the newest backup is %+v, want a successful %s backup", newest, kind)
	}
	return newest.ID
}

func backUpVolume(t *testing.T, b *testbed.Testbed, app, key string, flags ...string) (id string) {
	t.Helper()
	waitForVolume(t, b, app, key)
	b.Beckon(append([]string{"volume", "backup", app, key, "--node", b.Node.Name}, flags...)...)
	return newestVolumeBackup(t, b, api.BackupManual)
}

func TestVolumeBackupAndRestore(t *testing.T) {
	b := newFilesTestbed(t)
	const paths = "/data /cache /uploads /acme.json"
	change := func() string {
		for _, dir := range []string{"/data", "/cache", "/uploads"} {
			writeFiles(b, dir)
		}
		b.Exec("files", "web", "echo $RANDOM >> /acme.json")
		return describeFiles(b, paths)
	}
	want, webStart, otherStart := change(), startTime(b, "web"), startTime(b, "other")
	ids := []string{backUpVolume(t, b, "files", "./acme.json", "--live")}
	if startTime(b, "web") != webStart {
		t.Error("a live backup restarted the service")
	}
	for _, key := range []string{"data", "web.1:/cache", "./uploads"} {
		ids = append(ids, backUpVolume(t, b, "files", key))
		if startTime(b, "web") == webStart {
			t.Errorf("the backup of %s did not stop the service", key)
		}
		webStart = startTime(b, "web")
	}
	b.Beckon("backup", "verify", ids[1])

	change()
	for _, id := range ids {
		b.Beckon("volume", "restore", id)
	}
	expectFiles(t, b, paths, want)
	if startTime(b, "other") != otherStart {
		t.Error("a service without volumes was restarted")
	}

	b.Beckon("app", "stop", "files")
	webStart = startTime(b, "web")
	b.Beckon("volume", "restore", backUpVolume(t, b, "files", "data"))
	if b.WaitForStatus("files", api.AppStopped, 0); startTime(b, "web") != webStart {
		t.Error("a stopped service was started")
	}

	b.Engine.Docker("run", "--detach", "--name", "intruder",
		"--volume", waitForVolume(t, b, "files", "data").Location+":/data", testbed.BusyBox)
	b.BeckonFails("stop intruder first", "volume", "restore", ids[1])

	b.Engine.Docker("rm", "--force", "intruder")
	b.Beckon("app", "remove", "files", "--volumes")
	other := b.AddNode("node-2")
	for _, id := range ids {
		b.Beckon("volume", "restore", id, "--node", "node-2")
	}
	waitForVolume(t, other, "files", "web.1:/cache")
	deployFiles(other, "--file-conflicts", "node")
	expectFiles(t, other, paths, want)
}

func TestProcessDataBackupAndRestore(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	b := testbed.New(t, suite.BinDir(t), engine.Docker)
	b.Write("dist/readme", "")
	b.Beckon("app", "push", "clock", "dist", "--command", "sleep 600")
	b.Beckon("deploy", "clock")
	t.Cleanup(func() { b.Beckon("app", "remove", "clock") })
	file := filepath.Join(waitForVolume(t, b, "clock", "process:data").Location, "state")
	if err := os.WriteFile(file, []byte("saved"), 0o600); err != nil {
		t.Fatal(err)
	}
	id := backUpVolume(t, b, "clock", "process:data")
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	for _, app := range []string{"clock", "copy"} {
		b.Beckon("volume", "restore", id, "--app", app)
		content, err := os.ReadFile(filepath.Join(waitForVolume(t, b, app, "process:data").Location, "state"))
		if string(content) != "saved" {
			t.Errorf("data of %s = %q, %v", app, content, err)
		}
	}
	b.WaitForStatus("clock", api.AppRunning, 1)
}

var volumeCrashPoints = []string{"volume staged", "volume suspended", "volume archived", "volume swapped"}

func TestEveryVolumeCrashPointIsTested(t *testing.T) {
	for _, point := range repofile.CrashPoints(t, "agent/internal/volumebackup") {
		if !slices.Contains(volumeCrashPoints, point) && point != "volume created" {
			t.Errorf("no test kills the agent at crash point %q", point)
		}
	}
}

func TestVolumeCommandsSurviveAgentKills(t *testing.T) {
	b := newFilesTestbed(t)
	crash := func(point string, whileDown func(), args ...string) {
		t.Helper()
		if out, err := b.RunWithAgentCrash(point, whileDown, args...); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		b.WaitForStatus("files", api.AppRunning, 2)
	}
	writeFiles(b, "/data")
	restored, volume := describeFiles(b, "/data"), waitForVolume(t, b, "files", "data")
	for _, point := range []string{"volume suspended", "volume archived"} {
		crash(point, nil, "volume", "backup", "files", "data")
	}
	id := newestVolumeBackup(t, b, api.BackupManual)

	// Files written while the agent is down end up in the safety backup (the backup that
	// precedes a restore) if the restored data has not been swapped in yet, and in the
	// volume otherwise.
	for _, point := range volumeCrashPoints {
		writeFiles(b, "/data")
		wantSafety, wantFinal := describeFiles(b, "/data"), restored
		crash(point, func() {
			current := &wantSafety
			if point == "volume swapped" {
				current = &wantFinal
			}
			b.Engine.Docker("start", b.Container("files", "web"))
			expectFiles(t, b, "/data", *current)
			writeFiles(b, "/data")
			*current = describeFiles(b, "/data")
		}, "volume", "restore", id)
		expectFiles(t, b, "/data", wantFinal)
		b.Beckon("volume", "restore", newestVolumeBackup(t, b, api.BackupSafety), "--skip-backup", "--yes")
		expectFiles(t, b, "/data", wantSafety)
	}

	// A service whose volume was lost does not start until the restore has filled it.
	b.Node.Process.Kill()
	b.Engine.Docker("rm", "--force", b.Container("files", "web"))
	b.Engine.Docker("volume", "rm", volume.Location)
	b.Node.Start("")
	crash("volume created", nil, "volume", "restore", id)
	expectFiles(t, b, "/data", restored)
	dir := filepath.Dir(b.Engine.Docker("volume", "inspect", "--format", "{{.Mountpoint}}", volume.Location))
	if entries, err := os.ReadDir(dir); err != nil || len(entries) != 1 {
		t.Errorf("%s contains %v, %v; want only the volume's data", dir, entries, err)
	}
}

func TestVolumeCommandsWithFullDisk(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	d := testbed.NewDatabase(t, suite.BinDir(t), testbed.DatabaseConfig{})
	b := d.Testbed
	volumes, backups := b.Engine.Docker("info", "--format", "{{.DockerRootDir}}/volumes"), b.Node.State+"/backups"
	d.Shell(fmt.Sprintf("mkdir -p %[2]s && mount -t tmpfs volumes %[1]s && mount -t tmpfs backups %[2]s",
		volumes, backups))
	deployFiles(b)
	b.Exec("files", "web", "head -c 8000000 /dev/urandom > /data/large")
	id := backUpVolume(t, b, "files", "data")
	writeFiles(b, "/data")
	want := describeFiles(b, "/data")
	for _, tc := range []struct{ dir, command string }{
		{volumes, "volume restore " + id}, {backups, "volume restore " + id}, {backups, "volume backup files data"},
	} {
		d.Shell("mount -o remount,size=75m " + tc.dir) // the agent leaves 64 MiB free
		b.BeckonFails("not enough disk space", strings.Fields(tc.command)...)
		expectFiles(t, b, "/data", want)
		if used := d.Shell("du -sm " + tc.dir + " | cut -f 1"); used != "8" {
			t.Errorf("after %s, %s holds %s MiB, want 8", tc.command, tc.dir, used)
		}
		d.Shell("mount -o remount,size=1g " + tc.dir)
	}
}
