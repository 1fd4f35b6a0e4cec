package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestPageShowsEnvironment(t *testing.T) {
	for name, test := range map[string]struct {
		env    map[string]string
		want   []string
		absent []string
	}{
		"all variables set": {
			map[string]string{"NODE": "web-1", "APP": "hello"}, []string{"hello is running", "<dd>web-1</dd>"}, nil,
		},
		"no variables set": {nil, []string{"demoweb is running", "Started"}, []string{"Node", "<dd></dd>"}},
		"HTML is escaped":  {map[string]string{"APP": "<b>x</b>"}, []string{"&lt;b&gt;x"}, []string{"<b>"}},
	} {
		t.Run(name, func(t *testing.T) {
			body := get(t, handler(func(key string) string { return test.env[key] }), "/", http.StatusOK)
			for _, s := range test.want {
				if !strings.Contains(body, s) {
					t.Errorf("page does not contain %q:\n%s", s, body)
				}
			}
			for _, s := range test.absent {
				if strings.Contains(body, s) {
					t.Errorf("page unexpectedly contains %q:\n%s", s, body)
				}
			}
		})
	}
}

func TestOtherPathsAreNotFound(t *testing.T) {
	get(t, handler(func(string) string { return "" }), "/elsewhere", http.StatusNotFound)
}

func get(t *testing.T, h http.Handler, path string, status int) string {
	t.Helper()
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
	body, err := io.ReadAll(w.Result().Body)
	if err != nil || w.Code != status {
		t.Fatalf("GET %s: status %d, %v; want %d", path, w.Code, err, status)
	}
	return string(body)
}

func TestListenAddress(t *testing.T) {
	for want, env := range map[string]map[string]string{
		":8080":          nil,
		"127.0.0.1:9000": {"HOST": "127.0.0.1", "PORT": "9000"},
		"[::1]:8080":     {"HOST": "::1"},
	} {
		if got := listenAddress(func(key string) string { return env[key] }); got != want {
			t.Errorf("listenAddress(%v) = %q, want %q", env, got, want)
		}
	}
}

func TestVisitsSurviveARestartOfTheCounter(t *testing.T) {
	env := map[string]string{"COUNTER_FILE": t.TempDir() + "/visits"}
	getenv := func(key string) string { return env[key] }
	for _, want := range []string{"<dd>1</dd>", "<dd>2</dd>"} {
		counter := httptest.NewServer(handler(getenv))
		env["COUNTER_URL"] = counter.URL + "/visits"
		body := get(t, handler(getenv), "/", http.StatusOK)
		counter.Close()
		if !strings.Contains(body, want) {
			t.Errorf("page does not contain %q:\n%s", want, body)
		}
	}
}
