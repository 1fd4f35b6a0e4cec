package command

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/journal"
	"github.com/beckon-fleet/beckon/agent/internal/report"
	"github.com/beckon-fleet/beckon/agent/internal/serverclient"
	"github.com/beckon-fleet/beckon/agent/internal/status"
	"github.com/beckon-fleet/beckon/api"
)

// limitingProxy accepts results of up to 1 KiB and responds 413 to larger ones.
type limitingProxy struct {
	accepted []api.Result
}

func (p *limitingProxy) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	if r.ContentLength > 1<<10 {
		w.WriteHeader(http.StatusRequestEntityTooLarge)
		return w.Result(), nil
	}
	var result api.Result
	if err := json.NewDecoder(r.Body).Decode(&result); err != nil {
		return nil, err
	}
	p.accepted = append(p.accepted, result)
	w.Header().Set("Content-Type", "application/json")
	err := json.NewEncoder(w).Encode(api.ResultResponse{State: result.Status.State()})
	return w.Result(), err
}

func TestOversizedResultDoesNotBlockLaterResults(t *testing.T) {
	long, smallOutput := strings.Repeat("x", 4000), json.RawMessage(`{"ok":true}`)
	results := []api.Result{
		{Status: api.OutcomeSucceeded, Output: json.RawMessage(strconv.Quote(long))},
		{Status: api.OutcomeFailed, Reason: "invalid", Error: long, Output: smallOutput},
		{Status: api.OutcomeSucceeded, Output: smallOutput},
	}
	truncatedError := api.Truncate(long, truncatedErrorBytes) + " " + truncationNote
	want := []api.Result{
		{Status: api.OutcomeSucceeded, Error: truncationNote},
		{Status: api.OutcomeFailed, Reason: "invalid", Error: truncatedError, Output: smallOutput},
		results[2],
	}

	j, err := journal.Open(filepath.Join(t.TempDir(), "journal.db"), time.Now)
	if err != nil {
		t.Fatal(err)
	}
	defer j.Close()
	for i, result := range results {
		id := "cmd_" + strconv.Itoa(i)
		_, err := j.Receive(id, int64(i), "{}")
		if err = errors.Join(err, j.Finish(id, result)); err != nil {
			t.Fatal(err)
		}
	}
	proxy := new(limitingProxy)
	client := serverclient.New(serverclient.Config{
		Server: "https://server", Clock: time.Now,
		WrapTransport: func(http.RoundTripper) http.RoundTripper { return proxy },
	}, nil)
	defer client.Close()
	sender := NewResultSender(ResultSenderConfig{
		Journal: j, Client: client, Events: report.NewEvents(time.Now), Heartbeat: status.NewHeartbeatTrigger(),
	})

	if _, err := sender.step(t.Context()); err != nil {
		t.Fatalf("step() = %v, want nil", err)
	}
	if !reflect.DeepEqual(proxy.accepted, want) {
		t.Errorf("delivered %+v, want %+v", proxy.accepted, want)
	}
	confirmed, err := j.List(journal.Confirmed)
	if err != nil || len(confirmed) != len(results) {
		t.Fatalf("List(Confirmed) = %d entries, %v, want %d", len(confirmed), err, len(results))
	}
	for i, e := range confirmed {
		if !reflect.DeepEqual(*e.Result, results[i]) {
			t.Errorf("journaled result of %s = %+v, want the original", e.ID, *e.Result)
		}
	}
}
