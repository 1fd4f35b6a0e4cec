package build

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// logServer stores a task's log as the server does.
type logServer struct {
	Server
	t *testing.T

	mu       sync.Mutex
	lines    []string
	response api.PostBuildLogResponse
	err      error // returned after the lines are stored, as if the response were lost
}

func (s *logServer) PostLog(_ context.Context, req api.PostBuildLogRequest) (api.PostBuildLogResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	body, _ := json.Marshal(req)
	if err := req.Validate(); err != nil || len(body) > 1e6 || req.Offset > int64(len(s.lines)) {
		s.t.Errorf("invalid request of %d bytes at offset %d: %v", len(body), req.Offset, err)
	}
	s.lines = append(s.lines, req.Lines[min(len(req.Lines), len(s.lines)-int(req.Offset)):]...)
	return s.response, s.err
}

func (s *logServer) respond(response api.PostBuildLogResponse, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.response, s.err = response, err
}

func TestLogMasksSecrets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const secret, password = "build/secret+1", "registry password"
		masker := newMasker(api.BuildInput{Secrets: map[string][]byte{"a": []byte(secret + "\n")}},
			api.CommandSecrets{Registries: []api.RegistryCredential{{Password: password}}})
		server := &logServer{t: t}
		log := startLog(t.Context(), server, "task_1", masker, nil)
		padding := strings.Repeat("x", api.MaxLogLineBytes-6)
		for _, chunk := range []string{
			secret[:5], secret[5:] + "\n", url.QueryEscape(secret) + "\n",
			base64.StdEncoding.EncodeToString([]byte(password)) + "\n",
			"\x1b[31mregistry\x1b[0m password\n", padding + secret + "\n", "unfinished " + password,
		} {
			_, _ = io.WriteString(log, chunk)
		}
		log.close(time.Minute)
		want := []string{"***", "***", "***", "***", padding + "***", "unfinished ***"}
		if !slices.Equal(server.lines, want) {
			t.Errorf("lines = %q, want %q", server.lines, want)
		}
	})
}

func TestLogSurvivesOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := &logServer{t: t, err: io.ErrUnexpectedEOF}
		log := startLog(t.Context(), server, "task_1", nil, nil)
		log.printf("first")
		time.Sleep(time.Minute)
		const count = 2500
		line := func(i int) string { return fmt.Sprintf("%d %s", i, strings.Repeat("<", 1900)) }
		for i := range count {
			log.printf("%s", line(i))
		}
		time.Sleep(time.Minute)
		server.respond(api.PostBuildLogResponse{}, nil)
		log.close(time.Minute)

		var dropped int
		_, err := fmt.Sscanf(server.lines[1], "(%d lines were dropped", &dropped)
		if err != nil || server.lines[0] != "first" || dropped+len(server.lines)-2 != count {
			t.Fatalf("got %d lines, starting with %.80q", len(server.lines), server.lines[:2])
		}
		for i, got := range server.lines[2:] {
			if got != line(dropped+i) {
				t.Fatalf("got line %.10q, want number %d", got, dropped+i)
			}
		}
	})
}

func TestLogCloseTimesOutIfServerIsUnreachable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := startLog(t.Context(), &logServer{t: t, err: io.ErrUnexpectedEOF}, "task_1", nil, nil)
		start := time.Now()
		if log.close(time.Minute); time.Since(start) != time.Minute {
			t.Errorf("close took %v", time.Since(start))
		}
	})
}

func TestBuildWithoutOutputCanBeCanceled(t *testing.T) {
	for _, err := range []error{nil, api.Errorf(api.NotFound, "unknown task")} {
		synctest.Test(t, func(t *testing.T) {
			server := &logServer{t: t}
			build, cancel := context.WithCancel(t.Context())
			log := startLog(build, server, "task_1", nil, cancel)
			defer log.close(0)
			time.Sleep(time.Minute)
			if build.Err() != nil {
				t.Fatal("the build was canceled early")
			}
			server.respond(api.PostBuildLogResponse{Cancel: err == nil}, err)
			time.Sleep(api.BuildLogInterval)
			if build.Err() == nil {
				t.Errorf("the build was not canceled (response error: %v)", err)
			}
		})
	}
}
