package store_test

import (
	"database/sql"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/internal/durable/durabletest"
	"github.com/beckon-fleet/beckon/schema"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
)

// kept is the copy that an upgrade leaves beside a database.
const kept = ".before-upgrade"

// beside are the names of the files in the folder of path.
func beside(t *testing.T, path string) (names []string) {
	t.Helper()
	all, err := os.ReadDir(filepath.Dir(path))
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range all {
		names = append(names, e.Name())
	}
	return names
}

// Field case: an upgrade that goes wrong must not be the end of the data.
func TestUpgradeKeepsACopy(t *testing.T) {
	path := filepath.Join(t.TempDir(), "state.db")
	url := "sqlite:" + path
	s := openFiles(t, url, first)
	mustExec(t, s, `INSERT INTO t (a) VALUES (1)`)
	closeStore(t, s)
	if got := beside(t, path); len(got) != 1 {
		t.Errorf("the first start left %v", got)
	}
	for range 2 {
		closeStore(t, openFiles(t, url, both()))
		if got := beside(t, path); !slices.Equal(got, []string{"state.db", "state.db" + kept}) {
			t.Errorf("the upgrade left %v", got)
		}
		if info, err := os.Stat(path + kept); err != nil || info.Mode() != 0o600 {
			t.Errorf("the copy: %v, %v", info, err)
		}
	}

	// The way back: the old version runs on the copy.
	if err := os.Rename(path+kept, path); err != nil {
		t.Fatal(err)
	}
	s = openFiles(t, url, first)
	if n := number(t, s, `SELECT COUNT(*) FROM t`); n != 1 {
		t.Errorf("the copy has %d rows", n)
	}
	mustExec(t, s, `INSERT INTO t (a) VALUES (2)`)
	closeStore(t, s)
	closeStore(t, openFiles(t, url, both())) // again, with a copy of what it is now
	s = openFiles(t, "sqlite:"+path+kept, first)
	if n := number(t, s, `SELECT COUNT(*) FROM t`); n != 2 {
		t.Errorf("the newer copy has %d rows", n)
	}
	closeStore(t, s)
}

// Without room for the copy nothing is upgraded; with room again it is.
func TestUpgradeWithoutRoom(t *testing.T) {
	dir := durabletest.SmallDisk(t, 2<<20)
	path := filepath.Join(dir, "state.db")
	url := "sqlite:" + path
	s := openFiles(t, url, first)
	mustExec(t, s, `INSERT INTO t (a, b) VALUES (1, $1)`, strings.Repeat("x", 600<<10))
	closeStore(t, s)
	ballast := filepath.Join(dir, "ballast")
	if err := os.WriteFile(ballast, make([]byte, 1<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	if s, err := store.OpenFiles(t.Context(), url, files(t, url, both())); !store.IsDiskFull(err) || !strings.Contains(err.Error(), "keep a copy before the upgrade") {
		if err == nil {
			s.Close()
		}
		t.Errorf("without room for a copy: %v", err)
	}
	if got := beside(t, path); !slices.Equal(got, []string{"ballast", "state.db"}) {
		t.Errorf("it left %v", got)
	}
	closeStore(t, openFiles(t, url, first)) // it still is of the old version
	if err := os.Remove(ballast); err != nil {
		t.Fatal(err)
	}
	closeStore(t, openFiles(t, url, both()))
}

// Field case: killed in the middle of an upgrade, a server never started again.
// What is on disk after each statement is what a kill leaves there.
func TestUpgradeThatWasCutOff(t *testing.T) {
	for name, texts := range map[string]map[string]string{"two versions": both(), "ours": ours(t)} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "state.db")
			url := "sqlite:" + path
			names := slices.Sorted(maps.Keys(texts))
			whole := files(t, url, texts)
			closeStore(t, openFiles(t, url, map[string]string{names[0]: texts[names[0]]}))
			db, err := sql.Open("sqlite", "file:"+path+"?_pragma=cache_spill(1)&_pragma=cache_size(1)")
			if err != nil {
				t.Fatal(err)
			}
			defer db.Close()
			tx, err := db.Begin()
			if err != nil {
				t.Fatal(err)
			}
			defer tx.Rollback()
			for _, name := range names[1:] {
				for _, statement := range statements(texts[name]) {
					if _, err := tx.Exec(statement); err != nil {
						t.Fatalf("%s: %v", statement, err)
					}
					left := filepath.Join(t.TempDir(), "state.db")
					copyDatabase(t, path, left)
					s, err := store.OpenFiles(t.Context(), "sqlite:"+left, whole)
					if err != nil {
						t.Fatalf("killed after %q it does not start: %v", statement, err)
					}
					closeStore(t, s)
				}
			}
		})
	}
}

// ours are the product's migrations.
func ours(t *testing.T) map[string]string {
	t.Helper()
	names, err := fs.Glob(schema.Files, "sql/*.sql")
	if err != nil {
		t.Fatal(err)
	}
	texts := map[string]string{}
	for _, name := range names {
		text, err := fs.ReadFile(schema.Files, name)
		if err != nil {
			t.Fatal(err)
		}
		texts[filepath.Base(name)] = string(text)
	}
	return texts
}

var comments = regexp.MustCompile(`--.*`)

func statements(text string) (all []string) {
	for one := range strings.SplitSeq(comments.ReplaceAllString(text, ""), ";") {
		if strings.TrimSpace(one) != "" {
			all = append(all, one)
		}
	}
	return all
}

// copyDatabase copies a database that is in use, with its log.
func copyDatabase(t *testing.T, from, to string) {
	t.Helper()
	for _, part := range []string{"", "-wal"} {
		data, err := os.ReadFile(from + part)
		if err == nil {
			err = os.WriteFile(to+part, data, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// A database as the first version made it comes through all upgrades with what
// is in it.
func TestUpgradeFromTheFirstVersion(t *testing.T) {
	storetest.EachURL(t, func(t *testing.T, url string) {
		const initial = "0001_init.sql"
		s := openFiles(t, url, map[string]string{initial: ours(t)[initial]})
		tables := map[string]string{
			"nodes":            `(id, name, status, labels, created_at) VALUES ('node_1', 'web-1', 'active', '{}', 1)`,
			"join_tokens":      `(id, hash, node_id, created_at, expires_at) VALUES ('jtk_1', 'h', 'node_1', 1, 2)`,
			"operator_tokens":  `(id, hash, created_at) VALUES ('opt_1', 'h', 1)`,
			"commands":         `(id, node_id, seq, kind, payload, state, created_at, expires_at) VALUES ('cmd_1', 'node_1', 7, 'stop', '{}', 'acked', 1, 2)`,
			"files":            `(id, sha256, size_bytes, created_at, needed_at) VALUES ('file_1', 's', 3, 1, 1)`,
			"apps":             `(id, name, spec, placement, created_at, updated_at) VALUES ('app_1', 'web', '{}', '{}', 1, 1)`,
			"deployments":      `(id, app_id, app, node_id, revision, spec, state, command_id, created_at, updated_at) VALUES ('dep_1', 'app_1', 'web', 'node_1', 1, '{}', 'running', 'cmd_1', 1, 1)`,
			"events":           `(id, at, kind) VALUES ('evt_1', 1, 'node_joined')`,
			"idempotency_keys": `(scope, name, hash, created_at) VALUES ('s', 'n', 'h', 1)`,
		}
		for _, table := range []string{"nodes", "join_tokens", "operator_tokens", "commands", "files", "apps", "deployments", "events", "idempotency_keys"} {
			mustExec(t, s, `INSERT INTO `+table+` `+tables[table])
		}
		closeStore(t, s)
		s, err := store.Open(t.Context(), url, time.Now)
		if err != nil {
			t.Fatal(err)
		}
		defer closeStore(t, s)
		for table := range tables {
			if n := number(t, s, `SELECT COUNT(*) FROM `+table); n != 1 {
				t.Errorf("%s has %d rows", table, n)
			}
		}
		if n := number(t, s, `SELECT seq FROM commands WHERE id = 'cmd_1' AND state = 'acked'`); n != 7 {
			t.Errorf("the command's seq is %d", n)
		}
	})
}

// Secret sets and grants stay with the nodes that they name, once these stand in their
// own rows.
func TestUpgradeKeepsPlaces(t *testing.T) {
	storetest.EachURL(t, func(t *testing.T, url string) {
		before := ours(t)
		maps.DeleteFunc(before, func(name, _ string) bool { return name >= "0022" })
		s := openFiles(t, url, before)
		for _, row := range []string{
			`nodes (id, name, status, labels, created_at) VALUES ('node_1', 'a', 'active', '{}', 1), ('node_2', 'b', 'active', '{}', 1)`,
			`secrets (id, name, version, as_user, labels, created_at, updated_at) VALUES ('sec_1', 'named', 1, '', '{}', 0, 0), ('sec_2', 'not', 1, '', '{}', 0, 0)`,
			`secret_nodes (secret_id, node_id) VALUES ('sec_1', 'node_1'), ('sec_1', 'node_2')`,
			`grants (id, local_user, public_key, fingerprint, comment, options, labels, all_nodes, created_at, ends_at) VALUES ('grant_1', 'u', '', '', '', '[]', '{}', FALSE, 0, 0)`,
			`grant_nodes (grant_id, node_id) VALUES ('grant_1', 'node_2')`,
		} {
			mustExec(t, s, `INSERT INTO `+row)
		}
		closeStore(t, s)
		s, err := store.Open(t.Context(), url, time.Now)
		if err != nil {
			t.Fatal(err)
		}
		defer closeStore(t, s)
		for query, want := range map[string][]string{
			`SELECT nodes FROM secrets WHERE id = 'sec_1'`:  {"node_1", "node_2"},
			`SELECT nodes FROM secrets WHERE id = 'sec_2'`:  {},
			`SELECT nodes FROM grants WHERE id = 'grant_1'`: {"node_2"},
		} {
			var got []string
			err := s.View(t.Context(), func(tx *store.Tx) error { return tx.QueryRow(query).Scan(store.JSON(&got)) })
			if slices.Sort(got); err != nil || !slices.Equal(got, want) {
				t.Errorf("%s: %v, %v, want %v", query, got, err, want)
			}
		}
	})
}

// Whoever joins a server at its database does not upgrade it.
func TestJoinLeavesAnOlderDatabaseAlone(t *testing.T) {
	storetest.EachURL(t, func(t *testing.T, url string) {
		closeStore(t, openFiles(t, url, first))
		s, err := store.OpenSharedFiles(t.Context(), url, files(t, url, both()))
		if err == nil {
			s.Close()
		}
		if err == nil || !strings.Contains(err.Error(), "an older version uses it") {
			t.Errorf("got %v", err)
		}
		closeStore(t, openFiles(t, url, first))
		if s, err = store.OpenSharedFiles(t.Context(), url, files(t, url, first)); err != nil {
			t.Fatal(err)
		}
		closeStore(t, s)
	})
}
