package versions

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func addBinary(t *testing.T, d Dir, content string) Version {
	v := Version{SHA256: fmt.Sprintf("%x", sha256.Sum256([]byte(content)))}
	must(t, os.MkdirAll(filepath.Dir(d.Binary(v.SHA256)), 0o700))
	must(t, os.WriteFile(d.Binary(v.SHA256), []byte(content), 0o755))
	return v
}

// Launchers and agents of different versions exchange these documents. Do not edit
// them to make the test pass.
func TestFormatsAreFrozen(t *testing.T) {
	const version = `"request_id":"r","version":"1.2.3","sha256":"ab","state_formats":[1]`
	for text, value := range map[string]any{
		`{"installed_version":"1.0.0","active":{` + version + `},"fallback":{` + version + `},` +
			`"trial":{` + version + `,"starts":1,"extensions":2,"last_error":"e","last_exit":"x"},` +
			`"attempt":{` + version + `,"count":1,"downloaded_bytes":2},` +
			`"outcomes":[{"request_id":"r","version":"1.2.3","state":"failed","message":"m"}]}`: new(Record),
		`{"version":"1.2.3","os":"linux","arch":"arm","protocol":1,"state_formats":[1,2]}`: new(BuildInfo),
	} {
		must(t, json.Unmarshal([]byte(text), value))
		if got, err := json.Marshal(value); err != nil || string(got) != text {
			t.Errorf("Marshal() = %s, %v, want %s", got, err, text)
		}
	}
}

func TestPruneRetainsVersionsInUse(t *testing.T) {
	d := In(t.TempDir())
	r := Record{
		Active: new(addBinary(t, d, "active")), Fallback: new(addBinary(t, d, "fallback")),
		Trial: &Trial{Version: addBinary(t, d, "trial")}, Attempt: &Attempt{Version: addBinary(t, d, "attempt")},
	}
	unused := addBinary(t, d, "unused")
	must(t, d.Save(r))
	must(t, d.Prune(r))
	for _, v := range []Version{*r.Active, *r.Fallback, r.Trial.Version, r.Attempt.Version} {
		must(t, d.Verify(v.SHA256))
	}
	if d.Verify(unused.SHA256) == nil {
		t.Error("the unused binary remains")
	}
	if got, err := d.Read(); err != nil || !reflect.DeepEqual(got, r) {
		t.Errorf("Read() = %+v, %v, want %+v", got, err, r)
	}
}

func TestReadRejectsPathAsDigest(t *testing.T) {
	d := In(t.TempDir())
	must(t, d.Save(Record{Active: &Version{SHA256: "../../../bin"}}))
	if r, err := d.Read(); err == nil {
		t.Errorf("Read() = %+v, want an error", r)
	}
}

func TestVerifyAsRootRejectsPathsThatOthersCanWrite(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("requires root")
	}
	for name, weaken := range map[string]func(path string) error{
		"other owner":    func(path string) error { return os.Chown(path, 12345, 0) },
		"world-writable": func(path string) error { return os.Chmod(path, 0o777) },
		"group-writable": func(path string) error { must(t, os.Chown(path, 0, 12345)); return os.Chmod(path, 0o770) },
	} {
		// The state directory is links/state, a link to data/state.
		for _, dir := range []string{"links", "data", "data/state", "data/state/versions"} {
			root := t.TempDir()
			v := addBinary(t, In(filepath.Join(root, "data/state")), "binary")
			must(t, os.Mkdir(filepath.Join(root, "links"), 0o755))
			must(t, os.Symlink("../data/state", filepath.Join(root, "links/state")))
			d := In(filepath.Join(root, "links/state"))
			must(t, d.Verify(v.SHA256))
			must(t, weaken(filepath.Join(root, dir)))
			if err := d.Verify(v.SHA256); err == nil || !strings.Contains(err.Error(), filepath.Base(dir)+" is writable") {
				t.Errorf("%s %s: Verify() = %v, want an error that names it", name, dir, err)
			}
		}
	}
}
