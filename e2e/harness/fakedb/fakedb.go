// Package fakedb simulates managed databases and backups for an in-process agent,
// which has no PostgreSQL to run them with.
//
// A [Node] wraps the agent's transport and runs the db.*, volume.* and backup.*
// commands in its place. The server is real, and so are the encrypted transfers. A
// database holds only the bytes that were last imported or restored, and its
// backups contain the same bytes. These commands never reach the agent's journal, so
// after an agent restart the server may conclude that the journal was rolled back
// and record a node_state_reverted event.
package fakedb

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/e2e/harness/fakedocker"
)

const (
	// UsedBytes is the size that every database reports. A database is read-only if
	// its storage limit is at most UsedBytes.
	UsedBytes = 1 << 30
	// InvalidDumpURL is the prefix of the URLs whose import fails, at line 2.
	InvalidDumpURL = "https://dumps.example.com/invalid.sql"
)

// Node is the state of one node. It survives restarts of the agent.
type Node struct {
	stateDir string

	// mu must not be held during an HTTP request: synctest's fake clock does not
	// advance while a goroutine waits for a mutex.
	mu        sync.Mutex
	databases map[string]*database // by database ID
	backups   map[string][]byte    // backup contents by backup ID
}

type database struct {
	status  api.DatabaseStatus
	content []byte
	newLogs []api.DatabaseLogLine
}

// New returns a node for the agent with the given state directory.
func New(stateDir string) *Node {
	return &Node{stateDir: stateDir, databases: map[string]*database{}, backups: map[string][]byte{}}
}

// Wrap returns a transport for agent.Config.WrapTransport. Each database gets a
// network in the agent's engine, so that apps can link to it.
func (n *Node) Wrap(t testing.TB, engine *fakedocker.Engine, next http.RoundTripper) http.RoundTripper {
	return transport{session{Node: n, t: t, engine: engine}, next}
}

type transport struct {
	session // RoundTrip copies it and sets the client for each request
	next    http.RoundTripper
}

func (t transport) RoundTrip(r *http.Request) (*http.Response, error) {
	header := r.Header.Clone()
	header.Del("Content-Type")
	header.Del("If-None-Match")
	s := t.session
	s.client = client.New("https://"+r.URL.Host, t.next, header)
	switch r.URL.Path {
	case api.Heartbeat.Path:
		r = r.Clone(r.Context())
		size, err := editJSON(&r.Body, advertiseDatabaseSupport)
		if err != nil {
			return nil, err
		}
		r.ContentLength, r.GetBody = size, nil
		if err := s.report(r.Context()); err != nil {
			t.t.Logf("fakedb: report: %v", err)
		}
	case api.FetchCommands.Path:
		res, err := t.next.RoundTrip(r)
		if err != nil || res.StatusCode != http.StatusOK {
			return res, err
		}
		res.ContentLength, err = editJSON(&res.Body, func(queue *api.CommandsResponse) error {
			return s.takeCommands(r.Context(), queue)
		})
		if err != nil {
			return nil, err
		}
		return res, nil
	}
	return t.next.RoundTrip(r)
}

// editJSON replaces a JSON body with an edited one and returns its size.
func editJSON[T any](body *io.ReadCloser, edit func(*T) error) (int64, error) {
	defer (*body).Close()
	var value T
	if err := json.NewDecoder(*body).Decode(&value); err != nil {
		return 0, err
	}
	if err := edit(&value); err != nil {
		return 0, err
	}
	data, err := json.Marshal(value)
	*body = io.NopCloser(bytes.NewReader(data))
	return int64(len(data)), err
}

func advertiseDatabaseSupport(beat *api.HeartbeatRequest) error {
	if h := beat.Health; h != nil {
		h.IsolationError = ""
		h.Features = append(h.Features,
			api.FeatureNetworkIsolation, api.FeatureTenantIsolation, api.FeatureManagedDatabases)
	}
	return nil
}

// session makes requests as the node.
type session struct {
	*Node
	t      testing.TB
	engine *fakedocker.Engine
	client *client.Client
}

func (s session) report(ctx context.Context) error {
	var report api.DatabaseReport
	s.mu.Lock()
	for id, db := range s.databases {
		report.Databases = append(report.Databases, db.status)
		if len(db.newLogs) > 0 {
			report.Logs = append(report.Logs, api.DatabaseLog{DatabaseID: id, Lines: db.newLogs})
			db.newLogs = nil
		}
	}
	s.mu.Unlock()
	if len(report.Databases) == 0 {
		return nil
	}
	_, err := client.Call(ctx, s.client, api.PostDatabaseReport, report)
	return err
}

// takeCommands runs the simulated commands and removes them from queue.
func (s session) takeCommands(ctx context.Context, queue *api.CommandsResponse) error {
	for i, raw := range queue.Commands {
		var item api.CommandItem
		var c api.Command
		if err := json.Unmarshal(raw, &item); err != nil {
			return err
		}
		if err := json.Unmarshal([]byte(item.Data), &c); err != nil {
			return err
		}
		if group, _, _ := strings.Cut(c.Kind, "."); group != "db" && group != "volume" && group != "backup" {
			continue
		}
		if err := s.run(ctx, c); err != nil {
			return fmt.Errorf("run %s: %w", c.Kind, err)
		}
		queue.Commands[i] = nil
	}
	queue.Commands = slices.DeleteFunc(queue.Commands, func(raw json.RawMessage) bool { return raw == nil })
	return nil
}

func (s session) run(ctx context.Context, c api.Command) error {
	ack, err := client.Call(ctx, s.client, api.Ack, api.AckRequest{ID: c.ID, Capabilities: api.Capabilities()})
	if err != nil {
		return err
	}
	secrets, err := s.openSecrets(c.ID, ack)
	if err != nil {
		return err
	}
	result := api.Result{Status: api.OutcomeSucceeded, Attempt: 1, StartedAt: new(time.Now().UTC())}
	output, err := s.execute(ctx, c, secrets)
	if ctx.Err() != nil {
		return ctx.Err()
	} else if err != nil {
		result.Status, result.Error = api.OutcomeFailed, err.Error()
	}
	if result.Output, err = json.Marshal(output); err != nil {
		return err
	}
	_, err = client.Call(ctx, s.client, api.PostResult, api.ResultRequest{ID: c.ID, Result: result})
	return err
}
