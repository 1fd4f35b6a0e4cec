package postgres

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net/http"
	"net/http/httptest"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/agent/internal/dispatch"
	"github.com/beckon-fleet/beckon/agent/internal/docker"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/durable/durabletest"
)

// The verifier must produce the server signature of the example in RFC 7677.
func TestSCRAMVerifier(t *testing.T) {
	const (
		salt    = "W22ZaJ0SNY7soEsUEjb6gQ=="
		nonce   = "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0"
		message = "n=user,r=rOprNGfwEbeRWgbNEkqO,r=" + nonce + ",s=" + salt + ",i=4096,c=biws,r=" + nonce
		want    = "6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="
	)
	rawSalt, _ := base64.StdEncoding.DecodeString(salt)
	verifier, err := scramVerifier("pencil", rawSalt)
	if err != nil || !verifierPattern.MatchString(verifier) {
		t.Fatalf("scramVerifier() = %q, %v", verifier, err)
	}
	serverKey, _ := base64.StdEncoding.DecodeString(verifier[strings.LastIndex(verifier, ":")+1:])
	mac := hmac.New(sha256.New, serverKey)
	mac.Write([]byte(message))
	if got := base64.StdEncoding.EncodeToString(mac.Sum(nil)); got != want {
		t.Errorf("server signature = %s, want %s", got, want)
	}
}

func TestProvisionRevalidatesThePassword(t *testing.T) {
	for name, credential := range map[string]api.DatabaseCredential{
		"other database": {DatabaseID: "db_2", Name: "orders", Password: "long enough"},
		"newline":        {DatabaseID: "db_1", Name: "orders", Password: "long enough\n"},
		"empty":          {DatabaseID: "db_1", Name: "orders"},
	} {
		_, err := passwordVerifierFor("db_1", api.CommandSecrets{Databases: []api.DatabaseCredential{credential}})
		if !errors.Is(err, api.Invalid) || strings.Contains(err.Error(), "long enough") {
			t.Errorf("%s: passwordVerifierFor() = %v, want an invalid error without the password", name, err)
		}
	}
}

func testRecord(id string) record {
	return record{
		ID: id, Spec: api.CreateDatabaseRequest{Name: "orders"}.Spec(),
		Verifier: "SCRAM-SHA-256$4096:a$b:c",
	}
}

func TestNewLoadsOnlyValidRecords(t *testing.T) {
	corruptions := map[string]func(testing.TB, string){
		"SQL in the verifier": func(t testing.TB, path string) {
			r := testRecord("db_bad")
			r.Verifier += "'; --"
			data, _ := json.Marshal(r)
			if err := os.WriteFile(path, data, 0o600); err != nil {
				t.Fatal(err)
			}
		},
	}
	for name, corrupt := range durabletest.Corruptions {
		if name != "world-writable" && name != "wrong owner" { // the content is intact
			corruptions[name] = corrupt
		}
	}
	for name, corrupt := range corruptions {
		store := recordStore(t.TempDir())
		good := testRecord("db_good")
		for _, r := range []record{good, testRecord("db_bad")} {
			if err := store.save(r); err != nil {
				t.Fatal(err)
			}
		}
		corrupt(t, store.path("db_bad"))
		m, err := New(Config{Dir: string(store), Log: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatalf("%s: New() = %v", name, err)
		}
		if all := m.all(); len(all) != 1 || *all[0].record != good {
			t.Errorf("%s: loaded %v, want only db_good", name, m.databases)
		}
	}
}

func TestOnlyContainerSettingsReplaceTheContainer(t *testing.T) {
	restarts := func(change func(*record)) bool {
		r := testRecord("db_1")
		change(&r)
		return needsRestart(testRecord("db_1"), r)
	}
	if restarts(func(r *record) { r.Verifier, r.ProvisionedBy, r.Spec.StorageBytes = "other", "cmd_2", 1<<40 }) {
		t.Error("a new password or storage limit replaces the container")
	}
	if !restarts(func(r *record) { r.Spec.MemBytes *= 2 }) || !restarts(func(r *record) { r.Image.ID = "new" }) {
		t.Error("a new memory limit or image does not replace the container")
	}
}

func TestTrailerWriter(t *testing.T) {
	for _, content := range []string{"", "x", "EN, E and ND are not the trailer EN"} {
		for size := 1; size <= len(content)+3; size++ {
			var out bytes.Buffer
			var errs []error
			w := &trailerWriter{w: &out, trailer: []byte("END")}
			for chunk := range slices.Chunk([]byte(content+"END"), size) {
				_, err := w.Write(chunk)
				errs = append(errs, err)
			}
			last := len(errs) - 1
			if out.String() != content || !errors.Is(errs[last], errTrailer) || errors.Join(errs[:last]...) != nil {
				t.Errorf("in chunks of %d, wrote %q with errors %v, want %q", size, out.String(), errs, content)
			}
		}
	}
}

func TestToolErrorOmitsTableData(t *testing.T) {
	for stderr, want := range map[string]string{
		"pg_restore: while PROCESSING TOC:\npg_restore: error: COPY failed for table \"t\": ERROR:  duplicate key\n" +
			"DETAIL:  Key (card)=(4111) already exists.\n": "ERROR:  duplicate key",
		"pg_restore: error: could not read from input file\nmore": "pg_restore: error: could not read from input file",
		"": "exit code 1",
	} {
		if got := toolError(&docker.ExitError{Code: 1, Stderr: stderr}).Error(); got != want {
			t.Errorf("toolError(%q) = %q, want %q", stderr, got, want)
		}
	}
}

func TestCheckSpace(t *testing.T) {
	for _, test := range []struct {
		free, dump int64
		ok         bool
	}{
		{reserveBytes + 200, 100, true},
		{reserveBytes + 199, 100, false},
		{reserveBytes - 1, 0, false},
		{1 << 40, math.MaxInt64, false},
	} {
		if err := checkSpace(test.free, test.dump); (err == nil) != test.ok {
			t.Errorf("checkSpace(%d, %d) = %v, want ok = %t", test.free, test.dump, err, test.ok)
		}
	}
}

func TestSplitReportRespectsLimitsAndLosesNothing(t *testing.T) {
	whole := api.DatabaseReport{
		Databases: []api.DatabaseStatus{{DatabaseID: "db_1", State: api.DatabaseRunning}},
		Logs:      []api.DatabaseLog{{DatabaseID: "db_1"}},
	}
	for i := range api.MaxReportedLogLines {
		line := fmt.Sprint(i, strings.Repeat("<", api.MaxDatabaseLogLineBytes-3)) // six bytes each in JSON
		whole.Logs[0].Lines = append(whole.Logs[0].Lines, api.DatabaseLogLine{Line: line})
	}
	for i := range 3*api.MaxReportedBackups + 1 {
		whole.Backups = append(whole.Backups, api.LocalBackup{
			BackupID: fmt.Sprint("bk_", i), Subject: api.Subject{Type: api.SubjectVolume, App: "shop", Volume: "data"},
			SizeBytes: 1, SHA256: strings.Repeat("a", 64),
		})
	}
	for _, report := range []api.DatabaseReport{whole, {Backups: whole.Backups}, {Logs: whole.Logs}, {}} {
		var joined api.DatabaseReport
		for _, part := range split(report, api.TransferChunkBytes) {
			if data, _ := json.Marshal(part); len(data) >= api.TransferChunkBytes || part.Validate() != nil {
				t.Errorf("a request has %d bytes and the validation error %v", len(data), part.Validate())
			}
			joined.Databases = append(joined.Databases, part.Databases...)
			joined.Backups = append(joined.Backups, part.Backups...)
			if joined.Logs == nil {
				joined.Logs = slices.Clone(part.Logs)
			} else if part.Logs != nil {
				joined.Logs[0].Lines = slices.Concat(joined.Logs[0].Lines, part.Logs[0].Lines)
			}
		}
		if !reflect.DeepEqual(joined, report) {
			t.Error("the requests do not add up to the report")
		}
	}
}

func TestFetchErrorsOmitTheURL(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/forbidden":
			http.Error(w, r.URL.String(), http.StatusForbidden)
		case "/redirect":
			w.Header().Set("Location", "/%zz?"+r.URL.RawQuery)
			w.WriteHeader(http.StatusFound)
		case "/short":
			w.Header().Set("Content-Length", "100")
		default:
			panic(http.ErrAbortHandler)
		}
	}))
	defer server.Close()
	for address, want := range map[string]string{
		server.URL + "/forbidden": "403 Forbidden",
		server.URL + "/redirect":  "invalid redirect",
		server.URL + "/short":     "unexpected EOF",
		server.URL + "/abort":     "EOF",
		"file:///etc/passwd":      "not an http or https URL",
	} {
		body, _, err := fetch(t.Context(), server.Client(), address+"?signature=hunter2")
		if err == nil {
			_, err = io.ReadAll(body)
			_ = body.Close()
		}
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("fetch(%s) = %v, want %q without the query", address, err, want)
		}
	}
}

func TestImportRerunHasUnknownOutcomeIfEarlierAttemptCannotBeChecked(t *testing.T) {
	m, err := New(Config{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	for attempt, want := range map[int]bool{1: false, 2: true} {
		ctx := dispatch.WithAttempt(t.Context(), attempt)
		_, err := m.Import(ctx, api.DBImportPayload{DatabaseID: "db_1"}, api.CommandSecrets{})
		if err == nil || errors.Is(err, dispatch.ErrOutcomeUnknown) != want {
			t.Errorf("attempt %d: error = %v, want an unknown outcome: %t", attempt, err, want)
		}
	}
}
