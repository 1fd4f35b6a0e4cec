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

// needles are the ways in which a text may be written down.
func needles(text string) [][]byte {
	all := [][]byte{[]byte(text), []byte(hex.EncodeToString([]byte(text))), []byte(strings.ReplaceAll(text, "-", ""))}
	for before := range 3 { // base64 depends on where in its input the text begins
		whole := base64.StdEncoding.EncodeToString(append(make([]byte, before), text...))
		all = append(all, []byte(whole[4:len(whole)-4]))
	}
	return all
}

// sightings are the places where canaries were seen.
type sightings struct {
	t       *testing.T
	needles map[string][][]byte
	found   map[string]map[string]bool // by canary
}

func (c canaries) search(t *testing.T) *sightings {
	s := &sightings{t: t, needles: map[string][][]byte{}, found: map[string]map[string]bool{}}
	for name, text := range c {
		s.needles[name], s.found[name] = needles(text), map[string]bool{}
	}
	return s
}

func (s *sightings) text(place string, text []byte) {
	for name, ways := range s.needles {
		if slices.ContainsFunc(ways, func(way []byte) bool { return bytes.Contains(text, way) }) {
			s.found[name][place] = true
		}
	}
}

// folder looks into all files, which may change meanwhile.
func (s *sightings) folder(place, dir string) {
	s.t.Helper()
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return ignoreGone(err)
		}
		text, err := os.ReadFile(path)
		s.text(place+": "+filepath.Base(path), text)
		return ignoreGone(err)
	})
	if err != nil {
		s.t.Fatal(err)
	}
}

func ignoreGone(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// processes looks at all of the machine that may be looked at. known are those that
// have a name in this test.
func (s *sightings) processes(known map[int]string) {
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
		name := known[pid]
		if name == "" {
			said, _ := os.ReadFile(filepath.Join(path, "comm")) // it may be gone, here and below
			name = strings.TrimSpace(string(said))
		}
		for _, part := range []string{"cmdline", "environ"} {
			text, _ := os.ReadFile(filepath.Join(path, part))
			s.text(part+" of "+name, text)
		}
	}
}

// answers asks for all that operators can read.
func (s *sightings) answers(c *cluster.Cluster, names *strings.Replacer) {
	s.t.Helper()
	for _, call := range api.OperatorEndpoints {
		d := call.Describe()
		path := names.Replace(d.Path)
		if d.Method != http.MethodGet || strings.Contains(path, "{") { // those by id are in the lists
			continue
		}
		for _, as := range append([]string{d.ContentType, "application/x-ndjson"}, d.AltContentTypes...) { // the second has no pages
			status, text := cluster.RawCall(s.t, c, c.Token, http.MethodGet, path, as, "")
			if status != http.StatusOK {
				s.t.Errorf("GET %s: %d, %s", path, status, text)
			}
			s.text("GET "+d.Path, text)
		}
	}
}

// only wants each canary in the places where it is meant to be, and in no other. That
// it is there shows that the search finds it.
func (s *sightings) only(when string, want map[string][]string) {
	s.t.Helper()
	for name, places := range s.found {
		got := slices.Sorted(maps.Keys(places))
		slices.Sort(want[name])
		if !slices.Equal(got, want[name]) {
			s.t.Errorf("%s, %s is in\n%q, and should be in\n%q", when, name, got, want[name])
		}
	}
}
