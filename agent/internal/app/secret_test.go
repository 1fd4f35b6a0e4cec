package app_test

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

// An instance has the values that its deploy was given, until the next deploy. They
// are nowhere else, and go with it.
func TestDeploySecrets(t *testing.T) {
	onBoth(t, func(t *testing.T, b bench) {
		n := b.alone(t)
		set := func(name string, version int64, text string) api.SecretSet {
			return api.SecretSet{Name: name, Version: version, Values: map[string]string{"TEXT": text}}
		}
		deploy := func(p api.DeployPayload, given ...api.SecretSet) api.RunningInstance {
			t.Helper()
			res, err := n.Deploy(n.ctx, p, given...)
			if err != nil {
				t.Fatalf("deploy revision %d: %v", p.Revision, err)
			}
			return res.Instance
		}
		first := n.server("of env")
		first.Secrets = []string{"db", "mail"}
		const canary = "canary'\"\n\\$X %s"
		i := deploy(first, set("mail", 1, canary), set("db", 7, "of the earlier set"))
		n.answers(i.Publish, canary)
		n.keptApart()
		seen, _ := n.Observe(n.ctx)
		if len(seen) != 1 || !reflect.DeepEqual(seen[0].Spec, &first.AppSpec) { // whoever adopts it gets what was asked for
			t.Errorf("it tells of %+v", seen)
		}

		if again := deploy(first, set("db", 7, "of the earlier set"), set("mail", 1, canary)); again.ID != i.ID ||
			!again.StartedAt.Equal(*i.StartedAt) {
			t.Errorf("asked again for the same, it became %+v after %+v", again, i)
		}
		if _, err := n.restart(); err != nil {
			t.Fatal(err)
		}
		n.answers(i.Publish, canary)
		n.answers(deploy(first, set("db", 7, "of the earlier set"), set("mail", 2, "rotated")).Publish, "rotated") // as after a crash

		next := n.server("two")
		next.Secrets = []string{"db", "gone"}
		_, err := n.Deploy(n.ctx, next, set("db", 8, "new"))
		hasWords(t, err, "did not send the required secret set gone")
		n.only(first)
		if _, err := n.Remove(n.ctx, api.RemovePayload{AppID: n.app, App: "web"}); err != nil {
			t.Fatal(err)
		}
		if left := n.made(); len(left) > 0 || len(n.holding("rotated")) > 0 {
			t.Errorf("removed, it has left %v and %v", left, n.holding("rotated"))
		}
	})
}

// keptApart wants the canary in no file that others may read.
func (n *node) keptApart() {
	n.t.Helper()
	files := n.holding(`canary'\"\n\\$X %s`) // as JSON has it
	if n.bench.runtime == api.RuntimeProcess && len(files) != 1 {
		n.t.Errorf("it is in %v", files)
	}
	for _, path := range files {
		if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
			n.t.Errorf("%s: %v, %v", path, info, err)
		}
	}
}

// holding are the files of the node's processes with that text in them.
func (n *node) holding(text string) (files []string) {
	n.t.Helper()
	err := filepath.WalkDir(n.dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		content, err := os.ReadFile(path)
		if bytes.Contains(content, []byte(text)) {
			files = append(files, path)
		}
		return err
	})
	if err != nil && n.bench.runtime == api.RuntimeProcess {
		n.t.Error(err)
	}
	return files
}
