package security

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"errors"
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
	"github.com/beckon-fleet/beckon/e2e/harness/cluster"
)

// canaries are secrets by what they are: each is a text that is nowhere else.
type canaries map[string]string

// encodings are the ways in which a text may be written down.
func encodings(text string) [][]byte {
	all := [][]byte{[]byte(text), []byte(hex.EncodeToString([]byte(text))), []byte(strings.ReplaceAll(text, "-", ""))}
	for offset := range 3 { // base64 depends on where in its input the text begins
		encoded := base64.StdEncoding.EncodeToString(append(make([]byte, offset), text...))
		all = append(all, []byte(encoded[4:len(encoded)-4]))
	}
	return all
}

// scanner are the places where canaries were seen.
type scanner struct {
	t         *testing.T
	encodings map[string][][]byte
	found     map[string]map[string]bool // by canary
}

func (c canaries) newScanner(t *testing.T) *scanner {
	s := &scanner{t: t, encodings: map[string][][]byte{}, found: map[string]map[string]bool{}}
	for name, text := range c {
		s.encodings[name], s.found[name] = encodings(text), map[string]bool{}
	}
	return s
}

func (s *scanner) scanBytes(location string, text []byte) {
	for name, forms := range s.encodings {
		if slices.ContainsFunc(forms, func(form []byte) bool { return bytes.Contains(text, form) }) {
			s.found[name][location] = true
		}
	}
}

// scanDir looks into all files, which may change meanwhile.
func (s *scanner) scanDir(location, dir string) {
	s.t.Helper()
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return ignoreNotExist(err)
		}
		text, err := os.ReadFile(path)
		s.scanBytes(location+": "+filepath.Base(path), text)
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

// scanProcesses looks at all of the machine that may be looked at. known are those that
// have a name in this test.
func (s *scanner) scanProcesses(pidNames map[int]string) {
	s.t.Helper()
	paths, err := filepath.Glob("/proc/[0-9]*")
	if err != nil || len(paths) == 0 {
		s.t.Skip("there is no /proc here to look at processes in")
	}
	for _, path := range paths {
		pid, err := strconv.Atoi(filepath.Base(path))
		if err != nil {
			s.t.Fatal(err)
		}
		name := pidNames[pid]
		if name == "" {
			output, _ := os.ReadFile(filepath.Join(path, "comm")) // it may be gone, here and below
			name = strings.TrimSpace(string(output))
		}
		for _, part := range []string{"cmdline", "environ"} {
			text, _ := os.ReadFile(filepath.Join(path, part))
			s.scanBytes(part+" of "+name, text)
		}
	}
}

// scanAPI asks for all that operators can read.
func (s *scanner) scanAPI(c *cluster.Cluster, names *strings.Replacer) {
	s.t.Helper()
	for _, endpoint := range api.OperatorEndpoints {
		d := endpoint.Describe()
		path := names.Replace(d.Path)
		if d.Method != http.MethodGet || strings.Contains(path, "{") { // those by id are in the lists
			continue
		}
		for _, accept := range append([]string{d.ContentType, "application/x-ndjson"}, d.AltContentTypes...) { // the second has no pages
			status, text := cluster.RawCall(s.t, c, c.Token, http.MethodGet, path, accept, "")
			if status != http.StatusOK {
				s.t.Errorf("GET %s: %d, %s", path, status, text)
			}
			s.scanBytes("GET "+d.Path, text)
		}
	}
}

// expectOnly wants each canary in the places where it is meant to be, and in no other. That
// it is there shows that the search finds it.
func (s *scanner) expectOnly(when string, want map[string][]string) {
	s.t.Helper()
	for name, locations := range s.found {
		got := slices.Sorted(maps.Keys(locations))
		slices.Sort(want[name])
		if !slices.Equal(got, want[name]) {
			s.t.Errorf("%s, %s is in\n%q, and should be in\n%q", when, name, got, want[name])
		}
	}
}
