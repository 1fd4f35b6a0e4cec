package security

import (
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
)

// canaries maps a description to a unique secret value to search for.
type canaries map[string]string

// encodings returns text in plain, hexadecimal, unhyphenated and base64 form.
// A Compose secret in a revision is base64-encoded twice.
func encodings(text string) [][]byte {
	all := [][]byte{[]byte(text), []byte(hex.EncodeToString([]byte(text))), []byte(strings.ReplaceAll(text, "-", ""))}
	for _, form := range base64Forms([]byte(text)) {
		all = append(append(all, form), base64Forms(form)...)
	}
	return all
}

// base64Forms returns, for each alignment of data, the base64 characters that
// do not depend on the surrounding bytes.
func base64Forms(data []byte) (all [][]byte) {
	for offset := range 3 {
		encoded := base64.StdEncoding.AppendEncode(nil, append(make([]byte, offset), data...))
		all = append(all, encoded[(offset*8+5)/6:(offset+len(data))*8/6])
	}
	return all
}

// scanner records where canaries are found.
type scanner struct {
	t         *testing.T
	encodings map[string][][]byte
	found     map[string]map[string]bool // set of locations by canary name
}

func (c canaries) newScanner(t *testing.T) *scanner {
	s := &scanner{t: t, encodings: map[string][][]byte{}, found: map[string]map[string]bool{}}
	for name, text := range c {
		s.encodings[name], s.found[name] = encodings(text), map[string]bool{}
	}
	return s
}

// scanBytes scans data and any gzip streams in it, such as uploaded archives.
func (s *scanner) scanBytes(location string, data []byte) {
	for name, forms := range s.encodings {
		if slices.ContainsFunc(forms, func(form []byte) bool { return bytes.Contains(data, form) }) {
			s.found[name][location] = true
		}
	}
	magic := []byte{0x1f, 0x8b, 8}
	for i := bytes.Index(data, magic); i >= 0; i = bytes.Index(data, magic) {
		if zr, err := gzip.NewReader(bytes.NewReader(data[i:])); err == nil {
			plain, _ := io.ReadAll(zr) // unrelated data may follow the stream
			s.scanBytes(location, plain)
		}
		data = data[i+len(magic):]
	}
}

func TestScannerFindsEncodedValues(t *testing.T) {
	const value = "canary0123456789"
	embedded := bytes.NewBufferString("header")
	zw := gzip.NewWriter(embedded)
	_, err := io.WriteString(zw, strings.Repeat(value, 100))
	if err := errors.Join(err, zw.Close()); err != nil {
		t.Fatal(err)
	}
	encode := func(s string) string { return base64.StdEncoding.EncodeToString([]byte("<" + s + ">")) }
	s := canaries{"value": value}.newScanner(t)
	s.scanBytes("gzip", append(embedded.Bytes(), "trailer"...))
	s.scanBytes("base64", []byte(encode(value)))
	s.scanBytes("nested base64", []byte(encode(encode(value))))
	s.scanBytes("other", []byte(encode("canary9876543210")))
	s.expectOnly("encoded values", map[string][]string{"value": {"gzip", "base64", "nested base64"}})
}

// scanDir scans all files under dir, tolerating concurrent deletion.
func (s *scanner) scanDir(location, dir string) {
	s.t.Helper()
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return ignoreNotExist(err)
		}
		data, err := os.ReadFile(path)
		s.scanBytes(location+": "+filepath.Base(path), data)
		return ignoreNotExist(err)
	})
	if err != nil {
		s.t.Fatal(err)
	}
}

func ignoreNotExist(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// scanProcesses scans the command line and environment of every readable
// process. pidNames overrides the process names used in locations.
func (s *scanner) scanProcesses(pidNames map[int]string) {
	s.t.Helper()
	paths, err := filepath.Glob("/proc/[0-9]*")
	if err != nil || len(paths) == 0 {
		s.t.Skip("scanning processes requires /proc")
	}
	for _, path := range paths {
		pid, err := strconv.Atoi(filepath.Base(path))
		if err != nil {
			s.t.Fatal(err)
		}
		name := pidNames[pid]
		if name == "" {
			output, _ := os.ReadFile(filepath.Join(path, "comm")) // the process may exit at any time
			name = strings.TrimSpace(string(output))
		}
		for _, part := range []string{"cmdline", "environ"} {
			data, _ := os.ReadFile(filepath.Join(path, part))
			s.scanBytes(part+" of "+name, data)
		}
	}
}

// scanAPI scans the responses of the operator API's GET endpoints. pathParams fills
// in path parameters.
func (s *scanner) scanAPI(fleet *testfleet.Fleet, pathParams *strings.Replacer) {
	s.t.Helper()
	for _, endpoint := range api.OperatorEndpoints {
		d := endpoint.Describe()
		path := pathParams.Replace(d.Path)
		if d.Method != http.MethodGet || strings.Contains(path, "{") { // lists cover objects addressed by ID
			continue
		}
		// Also request NDJSON, which is not paginated.
		for _, accept := range append([]string{d.ContentType, "application/x-ndjson"}, d.AltContentTypes...) {
			if d.Path == api.ListEvents.Path && accept == "text/event-stream" {
				continue // this stream never ends
			}
			status, body := testfleet.RawCall(s.t, fleet, fleet.Token, http.MethodGet, path, accept, "")
			if status != http.StatusOK {
				s.t.Errorf("GET %s: status = %d, want 200: %s", path, status, body)
			}
			s.scanBytes("GET "+d.Path, body)
		}
	}
}

// expectOnly verifies that each canary was found in exactly the wanted
// locations. Finding it where it is expected also proves that the scan works.
func (s *scanner) expectOnly(when string, want map[string][]string) {
	s.t.Helper()
	for name, locations := range s.found {
		got := slices.Sorted(maps.Keys(locations))
		slices.Sort(want[name])
		if !slices.Equal(got, want[name]) {
			s.t.Errorf("%s: locations of %s:\ngot  %q\nwant %q", when, name, got, want[name])
		}
	}
}
