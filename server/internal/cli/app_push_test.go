package cli

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/hex"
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
	"github.com/beckon-fleet/beckon/server/internal/cli/pack"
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
		"out":           "->/etc/passwd",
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
		"777 link b/a", "777 out /etc/passwd", "755 run #!/bin/sh", "644 x 4")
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
	stub(f, api.GetApp, api.Errorf(api.NotFound, "app not found"))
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
		"app push web --command x " + validDir:                                    "one of --node and --label",
		"app push web --node n --command x --publish 1 " + validDir:               "publish requires port",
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
		_, body, _ := strings.Cut(f.requests[len(f.requests)-1], "/api/v1/files ")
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
	pushed.Spec.Image = ""
	pushed.Spec.Archive = &api.Archive{FileID: idFile, SHA256: hex.EncodeToString(make([]byte, 32)), SizeBytes: 1 << 20}
	stub(f, api.GetApp, api.Errorf(api.NotFound, "app not found"), pushed, pushed, webApp())
	stub(f, api.PutApp, api.PutAppResponse{App: pushed})
	archive := `{"archive":{"file_id":"` + idFile + `"},`
	for _, c := range []struct{ line, want string }{
		{
			"app push web " + dir + " --node web-1 --command ./run~--fast",
			archive + `"command":["./run","--fast"],"node":"web-1"}`,
		},
		{
			"app push web " + dir,
			archive + `"command":["serve","--dir","/srv"],"env":{"GREETING":"hello, world","MODE":"fast"},` +
				`"port":8080,"resources":{"cpu_cores":0.5,"mem_bytes":268435456},"labels":{"role":"web"}}`,
		},
		{
			"app push web " + dir + " --env A=1 --node web-2 --memory 1g",
			archive + `"command":["serve","--dir","/srv"],"env":{"A":"1"},` +
				`"port":8080,"resources":{"cpu_cores":0.5,"mem_bytes":1073741824},"node":"web-2"}`,
		},
		{"app push web " + dir + " --arg x", archive + `"command":["x"],"labels":{"role":"web"}}`},
	} {
		f.requests = nil
		code, out, errOut := f.run(c.line)
		if code != 0 || !strings.HasPrefix(out, "app web saved: "+idFile+" (2 files, ") ||
			!strings.HasSuffix(out, " on nodes with role=web\n") || errOut != "deploy it with: beckon deploy web\n" {
			t.Errorf("%s: exit %d, stdout %q, stderr %q", c.line, code, out, errOut)
		}
		want := "PUT /api/v1/apps/web " + c.want
		if len(f.requests) != 3 || f.requests[1] != "PUT /api/v1/files" || f.requests[2] != want {
			t.Errorf("%s:\nsent %q\nwant %s", c.line, f.requests, want)
		}
	}
	f.requests = nil
	code, out, errOut := f.run("app put web --archive " + idFile + " --command x --node n")
	if code != 0 || !strings.HasPrefix(out, "app web saved: "+idFile+" on ") ||
		f.requests[0] != "PUT /api/v1/apps/web "+archive+`"command":["x"],"node":"n"}` {
		t.Errorf("put: exit %d, stdout %q, stderr %q, sent %q", code, out, errOut, f.requests)
	}
}

func TestPushUploadErrors(t *testing.T) {
	f := newFakeServer(t)
	stub(f, api.GetApp, webApp())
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
	old := deployment(idDep2, "web-1", api.DeploymentReplaced, "")
	old.Revision, old.Spec = 3, api.AppSpec{Archive: &api.Archive{FileID: idFile}}
	second := deployment("dep_2", "web-2", api.DeploymentFailed, "")
	stub(f, api.RollbackApp,
		api.DeployAppResponse{Revision: 5, Items: []api.Deployment{current}, WaitApplied: true},
		api.Errorf(api.NoEarlierRevision, "no revision has run"))
	stub(f, api.GetApp, webApp())
	stub(f, api.ListDeployments,
		api.Page[api.Deployment]{Items: []api.Deployment{second, current, old}}, api.Page[api.Deployment]{})
	code, out, errOut := f.run("app rollback web --revision 3")
	if code != 0 || !strings.Contains(out, "web-1  running  5") ||
		f.requests[0] != `POST /api/v1/apps/web/rollback {"revision":3}` {
		t.Errorf("unexpected result: exit %d, stdout %q, stderr %q, sent %q", code, out, errOut, f.requests)
	}
	code, out, errOut = f.run("app rollback web")
	if code != 5 || out != "" || f.requests[1] != `POST /api/v1/apps/web/rollback {}` ||
		!strings.Contains(errOut, "no revision has run") {
		t.Errorf("unexpected result: exit %d, stdout %q, stderr %q, sent %q", code, out, errOut, f.requests)
	}
	code, out, errOut = f.run("app history web")
	checkOutput(t, "history", code, out, errOut, 0, lines(
		"REVISION  SOURCE                                     DEPLOYMENTS          DEPLOYED",
		"4         registry.example/web:4                     1 failed, 1 running  1m ago",
		"3         "+idFile+"  1 replaced           1m ago"), "")
	code, out, errOut = f.run("app history web")
	checkOutput(t, "no history", code, out, errOut, 0,
		"", "web has never been deployed; deploy it with: beckon deploy web\n")
}
