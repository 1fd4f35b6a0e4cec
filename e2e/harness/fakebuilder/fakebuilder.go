// Package fakebuilder lets a test carry out the build commands of an in-process
// agent, which has no BuildKit to run them with. The server and its registry are real.
package fakebuilder

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

const manifestType = "application/vnd.oci.image.manifest.v1+json"

// Builder collects build commands. The zero value is ready to use.
type Builder struct {
	mu      sync.Mutex
	seen    []string // command IDs
	pending []*Task
}

// Wrap returns a transport for agent.Config.WrapTransport that withholds build
// commands from the agent.
func (b *Builder) Wrap(next http.RoundTripper) http.RoundTripper { return transport{b, next} }

type transport struct {
	*Builder
	next http.RoundTripper
}

func (t transport) RoundTrip(r *http.Request) (*http.Response, error) {
	res, err := t.next.RoundTrip(r)
	if err != nil || r.URL.Path != api.FetchCommands.Path || res.StatusCode != http.StatusOK {
		return res, err
	}
	defer res.Body.Close()
	var queue api.CommandsResponse
	if err := json.NewDecoder(res.Body).Decode(&queue); err != nil {
		return nil, err
	}
	header := r.Header.Clone()
	header.Del("If-None-Match")
	c := client.New("https://"+r.URL.Host, t.next, header)
	queue.Commands = slices.DeleteFunc(queue.Commands, func(raw json.RawMessage) bool {
		return t.interceptBuildCommand(c, raw)
	})
	body, err := json.Marshal(queue)
	if err != nil {
		return nil, err
	}
	res.Body, res.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
	return res, nil
}

// interceptBuildCommand reports whether raw is a build command, and records it if it
// is new.
func (b *Builder) interceptBuildCommand(c *client.Client, raw json.RawMessage) bool {
	var item api.CommandItem
	var command api.Command
	var payload api.BuildPayload
	if json.Unmarshal(raw, &item) != nil || json.Unmarshal([]byte(item.Data), &command) != nil ||
		command.Kind != api.BuildImage.Name() || json.Unmarshal(command.Payload, &payload) != nil {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if !slices.Contains(b.seen, command.ID) {
		b.seen = append(b.seen, command.ID)
		b.pending = append(b.pending, &Task{client: c, commandID: command.ID, id: payload.TaskID})
	}
	return true
}

// Next waits for a build command and acknowledges it.
func (b *Builder) Next(t testing.TB) (task *Task) {
	t.Helper()
	wait.For(t, "a build command", func() error {
		b.mu.Lock()
		defer b.mu.Unlock()
		if len(b.pending) == 0 {
			return fmt.Errorf("no new command after the %d already handled", len(b.seen))
		}
		task, b.pending = b.pending[0], b.pending[1:]
		return nil
	})
	task.t, task.startedAt = t, time.Now().UTC()
	call(task, api.Ack, api.AckRequest{ID: task.commandID, Capabilities: api.Capabilities()})
	return task
}

// Task is a running build command. Its methods fail the test on error.
type Task struct {
	t             testing.TB
	client        *client.Client
	commandID, id string
	startedAt     time.Time
	lines         int64 // number of log lines sent so far
}

func call[Req, Res any](task *Task, e api.Endpoint[Req, Res], req Req) Res {
	task.t.Helper()
	res, err := client.Call(task.t.Context(), task.client, e, req)
	if err != nil {
		task.t.Fatalf("%s %s: %v", e.Method, e.Path, err)
	}
	return res
}

// Log appends the lines of text to the build's log.
func (task *Task) Log(text string) {
	for lines := range slices.Chunk(strings.Split(text, "\n"), api.MaxLogLines) {
		call(task, api.PostBuildLog, api.PostBuildLogRequest{
			Task: task.id, Offset: task.lines, Lines: lines, Strategy: api.StrategyDockerfile,
		})
		task.lines += int64(len(lines))
	}
}

// Fail ends the task with an error.
func (task *Task) Fail(message string) {
	task.finish(api.Result{Status: api.OutcomeFailed, Error: message})
}

// Succeed pushes an image without layers and ends the task.
func (task *Task) Succeed() {
	config, digest, manifest := image(task.id)
	task.putBlob(digest, config)
	pushed := call(task, api.PutBuildManifest,
		api.PutBuildManifestRequest{Task: task.id, MediaType: manifestType, Content: []byte(manifest)})
	output := fmt.Appendf(nil, `{"digest": %q, "strategy": %q}`, pushed.Digest, api.StrategyDockerfile)
	task.finish(api.Result{Status: api.OutcomeSucceeded, Output: output})
}

func (task *Task) putBlob(digest, content string) {
	req := api.PutBuildBlobRequest{Complete: true}
	req.Task, req.Digest = task.id, digest
	_, err := client.Put[api.Transfer](task.t.Context(), task.client, api.PutBuildBlob, req, []byte(content))
	if err != nil {
		task.t.Fatalf("upload %s: %v", digest, err)
	}
}

func (task *Task) finish(result api.Result) {
	result.Attempt, result.StartedAt = 1, &task.startedAt
	call(task, api.PostResult, api.ResultRequest{ID: task.commandID, Result: result})
}

// Push stores an image without layers in a server's registry, as docker push would.
// origin is the base URL of the server's operator listener.
func Push(t testing.TB, c *http.Client, origin, token, repository, tag string) {
	t.Helper()
	send := func(method, target, contentType, body string) *http.Response {
		req, err := http.NewRequestWithContext(t.Context(), method, target, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		req.SetBasicAuth("test", token)
		req.Header.Set("Content-Type", contentType)
		res, err := c.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		if text, _ := io.ReadAll(res.Body); res.StatusCode >= 300 {
			t.Fatalf("%s %s = %s: %s", method, target, res.Status, text)
		}
		return res
	}
	config, digest, manifest := image(repository + ":" + tag)
	base := origin + "/v2/" + repository
	upload, err := send(http.MethodPost, base+"/blobs/uploads/", "", "").Location()
	if err != nil {
		t.Fatal(err)
	}
	upload.RawQuery += "&digest=" + digest
	send(http.MethodPut, upload.String(), "application/octet-stream", config)
	send(http.MethodPut, base+"/manifests/"+tag, manifestType, manifest)
}

// image returns the configuration of an image that is unique to name, the digest of
// that configuration, and the manifest.
func image(name string) (config, digest, manifest string) {
	config = fmt.Sprintf(`{"os": "linux", "architecture": %q, "author": %q, "rootfs": {"type": "layers"}}`,
		runtime.GOARCH, name)
	digest = fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(config)))
	return config, digest, fmt.Sprintf(`{"schemaVersion": 2, "mediaType": %q, "layers": [], "config": `+
		`{"mediaType": "application/vnd.oci.image.config.v1+json", "digest": %q, "size": %d}}`,
		manifestType, digest, len(config))
}
