package cli

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/pack"
)

// writeTree creates a temporary directory from a map of paths to contents. A
// path ending in "/" is a directory and one ending in "*" is executable.
// Content starting with "->" is a symbolic link target.
func writeTree(t *testing.T, files map[string]string) (dir string) {
	t.Helper()
	dir = t.TempDir()
	for name, text := range files {
		path := filepath.Join(dir, strings.TrimRight(name, "*"))
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		var err error
		switch target, link := strings.CutPrefix(text, "->"); {
		case strings.HasSuffix(name, "/"):
			err = os.MkdirAll(path, 0o700)
		case link:
			err = os.Symlink(target, path)
		case strings.HasSuffix(name, "*"):
			err = os.WriteFile(path, []byte(text), 0o710)
		default:
			err = os.WriteFile(path, []byte(text), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// archiveEntries returns "mode name content" for each entry of a tar.gz
// archive.
func archiveEntries(t *testing.T, data []byte) (entries []string) {
	t.Helper()
	zr, err := gzip.NewReader(bytes.NewReader(data))
	if err != nil {
		t.Fatal(err)
	}
	tr := tar.NewReader(zr)
	for {
		h, err := tr.Next()
		if err == io.EOF {
			return entries
		}
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(tr)
		if err != nil {
			t.Fatal(err)
		}
		if h.Uid != 0 || h.Gid != 0 || h.Uname != "" || h.ModTime.Unix() != 0 {
			t.Errorf("%s: header = %+v, want no owner or modification time", h.Name, h)
		}
		entries = append(entries, strings.TrimSpace(fmt.Sprintf("%o %s %s%s", h.Mode, h.Name, text, h.Linkname)))
	}
}

func packDir(t *testing.T, dir string) []byte {
	t.Helper()
	archive, err := pack.Dir(t.Context(), dir)
	if err != nil {
		t.Fatal(err)
	}
	defer archive.Remove()
	data, err := io.ReadAll(archive.File)
	sum := sha256.Sum256(data)
	if err != nil || int64(len(data)) != archive.Size || !bytes.Equal(sum[:], archive.SHA256) {
		t.Errorf("read %d bytes, want %d with a matching digest (error: %v)", len(data), archive.Size, err)
	}
	return data
}

func TestArchiveIsReproducible(t *testing.T) {
	files := map[string]string{
		"run*":          "#!/bin/sh",
		"b/a":           "1",
		"b/c/":          "",
		"a.txt":         "2",
		"link":          "->b/a",
		".beckonignore": "# build output\n\n**/*.log\n**/build/\n/doc/*.md\nb/x",
		"x.log":         "-",
		"b/y.log":       "-",
		"build/x":       "-",
		"b/build/x":     "-",
		"doc/a.md":      "-",
		"doc/b.txt":     "3",
		"b/x":           "-",
		"x":             "4",
		"c/builder":     "5",
	}
	first := writeTree(t, files)
	data := packDir(t, first)
	want := lines(
		"644 a.txt 2", "755 b/", "644 b/a 1", "755 b/c/", "755 c/", "644 c/builder 5", "755 doc/", "644 doc/b.txt 3",
		"777 link b/a", "755 run #!/bin/sh", "644 x 4")
	if got := lines(archiveEntries(t, data)...); got != want {
		t.Errorf("archive entries:\n%s\nwant:\n%s", got, want)
	}
	second := writeTree(t, files)
	if err := os.Chtimes(filepath.Join(second, "a.txt"), time.Unix(1, 0), time.Unix(1, 0)); err != nil {
		t.Fatal(err)
	}
	link := filepath.Join(t.TempDir(), "link")
	if err := os.Symlink(second, link); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(packDir(t, link), data) {
		t.Error("identical files produced different archives")
	}
}

func TestPackMount(t *testing.T) {
	dir := writeTree(t, map[string]string{
		".beckonignore":      "data\nsite/*.log",
		"data/db":            "-",
		"site/.beckonignore": "*.tmp",
		"site/a.log":         "-",
		"site/a.tmp":         "-",
		"site/link":          "->run",
		"site/run*":          "1",
		"script":             "->site/run",
		"current":            "->site",
	})
	for name, mode := range map[string]os.FileMode{"data": 0o777, "site": 0o750, "site/run": 0o710} {
		if err := os.Chmod(filepath.Join(dir, name), mode); err != nil {
			t.Fatal(err)
		}
	}
	for name, want := range map[string]string{
		"data":    "777 ./",
		"site":    "750 ./, 777 link run, 710 run 1",
		"script":  "710 file 1",
		"current": "750 ./, 600 a.log -, 777 link run, 710 run 1",
	} {
		archive, err := pack.Mount(t.Context(), filepath.Join(dir, name), name)
		if err != nil {
			t.Fatal(err)
		}
		data, err := io.ReadAll(archive.File)
		archive.Remove()
		if got := strings.Join(archiveEntries(t, data), ", "); err != nil || got != want {
			t.Errorf("Mount(%s) = %q, %v; want %q", name, got, err, want)
		}
	}
}

func TestIgnorePatterns(t *testing.T) {
	for patterns, want := range map[string]string{
		"":                   "a.log d/b.log d/e/c.log d/keep run",
		"*.log":              "d/b.log d/e/c.log d/keep run",
		"**/*.log":           "d/keep run",
		"d/**/*.log":         "a.log d/keep run",
		"**/*.log\n!d/b.log": "d/b.log d/keep run",
		"!a.log\n**/*.log":   "d/keep run",
		"d\n!d/e/c.log":      "a.log d/e/c.log run",
		"*\n!**/keep":        "d/keep",
		"d\n!.beckonignore":  "a.log run",
	} {
		dir := writeTree(t, map[string]string{
			pack.IgnoreFile: patterns, "a.log": "", "d/b.log": "", "d/e/c.log": "", "d/keep": "", "run": "",
		})
		var files []string
		for _, entry := range archiveEntries(t, packDir(t, dir)) {
			if name, ok := strings.CutPrefix(entry, "644 "); ok {
				files = append(files, name)
			}
		}
		if got := strings.Join(files, " "); got != want {
			t.Errorf("patterns %q: archived %q, want %q", patterns, got, want)
		}
	}
}

func TestPushUsageErrors(t *testing.T) {
	f := newFakeServer(t)
	stub(f, api.ExportApp, api.Errorf(api.NotFound, "app not found"))
	validDir := writeTree(t, map[string]string{"a": "1"})
	const prefix = "app push web --node n --command x "
	for line, want := range map[string]string{
		prefix + writeTree(t, nil):                                                "no files found",
		prefix + writeTree(t, map[string]string{"a/": ""}):                        "no files found",
		prefix + writeTree(t, map[string]string{".beckonignore": "a*", "ab": ""}): "no files found",
		prefix + writeTree(t, map[string]string{".beckonignore": "[", "a": ""}):   `"[": syntax error in pattern`,
		prefix + writeTree(t, map[string]string{".beckonignore": "!", "a": ""}):   `"!": illegal exclusion pattern`,
		"app push web --node n --command x /nowhere":                              "is not a directory",
		prefix + filepath.Join(validDir, "a"):                                     "is not a directory",
		"app push web --node n " + validDir:                                       "--command is required",
		prefix + "--label a=b " + validDir:                                        "cannot be combined with --label",
		prefix + "--publish 0.0.0.0:1 " + validDir:                                "has no matching --port",
		"app push web": "missing argument DIR",
		"app put web --node n --image x --archive file_1": "--image cannot be combined with --archive",
		"app rollback web --revision 0":                   "--revision must be positive, got 0",
	} {
		code, out, errOut := f.run(line)
		if code != 2 || out != "" || !strings.Contains(errOut, want) {
			t.Errorf("%s: exit %d, stdout %q, stderr %q, want %q", line, code, out, errOut, want)
		}
	}
	for _, sent := range f.requests {
		if !strings.HasPrefix(sent, "GET ") {
			t.Errorf("sent %q, want only GET requests", sent)
		}
	}
}

const idFile = "file_019ad5a0-0000-7000-8000-000000000041"

// acceptUploads installs a handler for file uploads.
func (f *fakeServer) acceptUploads(t *testing.T) {
	f.mux.HandleFunc("PUT /api/v1/files", func(w http.ResponseWriter, r *http.Request) {
		_, body, _ := strings.Cut(f.requests[len(f.requests)-1], "/api/v1/files?encrypt=true ")
		f.requests[len(f.requests)-1] = "PUT /api/v1/files"
		req := api.PutFileRequest{Digest: r.Header.Get("Content-Digest")}
		sum, err := req.SHA256()
		if err != nil || sum == "" || body == "" || r.ContentLength <= 0 {
			t.Errorf("upload has digest %q and %d bytes (error: %v), want a digest and a body",
				req.Digest, r.ContentLength, err)
		}
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusCreated)
		json.NewEncoder(w).Encode(api.File{ID: idFile, SHA256: sum, SizeBytes: r.ContentLength})
	})
}

func TestPush(t *testing.T) {
	f := newFakeServer(t)
	f.acceptUploads(t)
	dir := writeTree(t, map[string]string{"run*": "x", "a": "1"})
	pushed := webApp()
	service := pushed.Spec.Services["web"]
	service.Image, service.Archive = "", &api.Archive{FileID: idFile}
	pushed.Spec.Services["web"] = service
	stack := api.AppSpec{Services: map[string]api.Service{"web": service, "worker": service}}
	process := api.AppExport{Spec: &pushed.Spec}
	stub(f, api.ExportApp, api.Errorf(api.NotFound, "app not found"), process, process,
		api.AppExport{Spec: new(webApp().Spec)}, api.AppExport{Spec: &stack})
	stub(f, api.PutApp, api.PutAppResponse{App: pushed})
	const ports = `"ports":[{"target":8080,"host_ip":"127.0.0.1"}],`
	// In args, "~" stands for a space within an argument.
	for _, c := range []struct{ args, service, rest string }{
		{
			"--node web-1 --command ./run~--fast",
			`"command":["./run","--fast"],"restart":"unless-stopped"`,
			`},"node":"web-1"`,
		},
		{
			"",
			`"command":["serve","--dir","/srv"],"env":{"GREETING":"hello, world","MODE":"fast"},` +
				ports + `"resources":{"cpu_cores":0.5,"mem_bytes":268435456}`,
			`}`,
		},
		{
			"--env A=1 --node web-2 --memory 1g",
			`"command":["serve","--dir","/srv"],"env":{"A":"1"},` +
				ports + `"resources":{"cpu_cores":0.5,"mem_bytes":1073741824}`,
			`},"node":"web-2"`,
		},
		{"--arg x", `"command":["x"],"restart":"unless-stopped"`, `}`},
	} {
		f.requests = nil
		code, out, errOut := f.run("app push web " + dir + " " + c.args)
		if code != 0 || !strings.HasPrefix(out, "app web saved: "+idFile+" (2 files, ") ||
			!strings.Contains(out, " on nodes with role=web\n") || errOut != "deploy it with: beckon deploy web\n" {
			t.Errorf("%s: exit %d, stdout %q, stderr %q", c.args, code, out, errOut)
		}
		want := putRequestLine(`"archive":{"file_id":"`+idFile+`"},`+c.service, c.rest)
		if len(f.requests) != 3 || f.requests[1] != "PUT /api/v1/files" || f.requests[2] != want {
			t.Errorf("%s:\nsent %q\nwant %s", c.args, f.requests, want)
		}
	}
	code, out, errOut := f.run("app push web " + dir)
	checkOutput(t, "several services", code, out, errOut, 2, "",
		"beckon: app web has 2 services, and app push would replace them with one; use another name\n")
}

func TestPushUploadErrors(t *testing.T) {
	f := newFakeServer(t)
	stub(f, api.ExportApp, api.AppExport{Spec: new(webApp().Spec)})
	diskFull := true
	f.mux.HandleFunc("PUT /api/v1/files", func(w http.ResponseWriter, _ *http.Request) {
		if diskFull {
			writeProblem(w, api.Errorf(api.StorageFull, "the server's disk is full"))
			return
		}
		io.WriteString(w, "<html>")
	})
	line := "app push web --command x " + writeTree(t, map[string]string{"a": "1"})
	if code, out, errOut := f.run(line); code != 6 || out != "" || !strings.Contains(errOut, "disk is full") {
		t.Errorf("disk full: exit %d, stdout %q, stderr %q; want exit 6", code, out, errOut)
	}
	diskFull = false
	code, out, errOut := f.run(line)
	if code != 6 || out != "" || !strings.Contains(errOut, "response is not from the server") {
		t.Errorf("proxy error: exit %d, stdout %q, stderr %q; want exit 6", code, out, errOut)
	}
}

func TestFiles(t *testing.T) {
	f := newFakeServer(t)
	file := api.File{ID: idFile, SHA256: "ab12", SizeBytes: 3 << 20, CreatedAt: *ago(time.Hour)}
	stub(f, api.ListFiles, api.Page[api.File]{Items: []api.File{file}}, api.Page[api.File]{Items: []api.File{}})
	stub(f, api.DeleteFile, file, api.Errorf(api.FileInUse, "the file is used by web"))
	code, out, errOut := f.run("file list")
	checkOutput(t, "file list", code, out, errOut, 0, lines(
		"FILE                                       SIZE   UPLOADED  SHA256",
		idFile+"  3 MiB  1h ago    ab12"), "")
	code, out, errOut = f.run("file list")
	checkOutput(t, "empty list", code, out, errOut, 0, "",
		"no files; upload a directory with: beckon app push APP DIR\n")
	code, out, errOut = f.run("file remove " + idFile)
	checkOutput(t, "file remove", code, out, errOut, 0, "file "+idFile+" removed\n", "")
	code, out, errOut = f.run("file remove " + idFile)
	checkOutput(t, "in use", code, out, errOut, 5, "", "beckon: the file is used by web\n")
}

func TestRollbackAndHistory(t *testing.T) {
	f := newFakeServer(t)
	current := deployment(idDep1, "web-1", api.DeploymentRunning, "")
	stub(f, api.PlanApp, api.Plan{RestoredRevision: 3}, api.Errorf(api.NoEarlierRevision, "revision 9 never ran"))
	res := deployResponse(current)
	res.RestoredRevision = 3
	stub(f, api.RollbackApp, res)
	code, _, errOut := f.run("app rollback web")
	if code != 0 || f.lastMutation() != `POST /api/v1/apps/web/rollback {"revision":3}` {
		t.Errorf("exit %d, sent %q; want a rollback to the planned revision", code, f.requests)
	}
	checkContains(t, errOut, "revision 4 of web (restored from revision 3) is running on web-1")
	code, out, errOut := f.run("app rollback web --revision 9")
	checkOutput(t, "rollback", code, out, errOut, 5, "", "beckon: revision 9 never ran\n")
	checkContains(t, f.lastRequest(), `/plan {"rollback_to":9}`)

	stub(f, api.ListRevisions, api.Page[api.Revision]{Items: []api.Revision{{
		Number: 4, RestoredRevision: 3, CreatedBy: "ci", CreatedAt: *ago(time.Minute),
		Images:      map[string]string{"web": "web:4@sha256:" + strings.Repeat("ab", 32), "db": "redis"},
		Deployments: map[string]int{"failed": 1, "running": 1},
	}, {Number: 3, CreatedAt: *ago(time.Minute), BuildID: "bld_1"}}}, api.Page[api.Revision]{})
	code, out, errOut = f.run("app history web")
	checkOutput(t, "history", code, out, errOut, 0, lines(
		"REVISION           DEPLOYMENTS          DEPLOYED  BY  IMAGES                            BUILD  COMMIT",
		"4 (rollback to 3)  1 failed, 1 running  1m ago    ci  redis, web:4@sha256:abababababab  -      -",
		"3                  none                 1m ago    -   -                                 bld_1  -",
	), "")
	code, out, errOut = f.run("app history web")
	checkOutput(t, "no history", code, out, errOut, 0,
		"", "the app has never been deployed; deploy it with: beckon deploy APP\n")
}
