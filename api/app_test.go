package api_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// validSpec returns a valid container spec with optional fields set.
func validSpec() api.AppSpec {
	return api.AppSpec{
		Image:     "registry.example:5000/team/web:1.2@sha256:00",
		Command:   []string{"serve", "", "--all"},
		Env:       map[string]string{"A": "1", "b.c-d": "", "UNI": "ü\n"},
		Port:      8080,
		Publish:   "0.0.0.0:80",
		Resources: api.Resources{CPUCores: 0.5, MemBytes: 6 << 20},
		Restart:   api.RestartOnFailure,
		MinReadyS: 240,
	}
}

func TestAppSpec(t *testing.T) {
	for name, c := range map[string]struct {
		mutate    func(*api.AppSpec)
		wantField string // field expected in the error; empty if valid
	}{
		"all fields":          {func(*api.AppSpec) {}, ""},
		"only an image":       {func(s *api.AppSpec) { *s = api.AppSpec{Image: "web"} }, ""},
		"no image":            {func(s *api.AppSpec) { s.Image = "" }, "image"},
		"long image":          {func(s *api.AppSpec) { s.Image = strings.Repeat("x", 256) }, "image"},
		"space in image":      {func(s *api.AppSpec) { s.Image = "a b" }, "image"},
		"line break in image": {func(s *api.AppSpec) { s.Image = "a\n" }, "image"},
		"NUL in the image":    {func(s *api.AppSpec) { s.Image = "a\x00" }, "image"},
		"too many arguments":  {func(s *api.AppSpec) { s.Command = make([]string, 101) }, "command"},
		"maximum arguments":   {func(s *api.AppSpec) { s.Command = make([]string, 100) }, ""},
		"NUL in argument":     {func(s *api.AppSpec) { s.Command = []string{"a", "\x00"} }, "command"},
		"too many variables":  {func(s *api.AppSpec) { s.Env = envOfSize(201) }, "env"},
		"maximum variables":   {func(s *api.AppSpec) { s.Env = envOfSize(200) }, ""},
		"= in a variable":     {func(s *api.AppSpec) { s.Env = map[string]string{"A=B": ""} }, "env"},
		"empty variable name": {func(s *api.AppSpec) { s.Env = map[string]string{"": "x"} }, "env"},
		"NUL in a name":       {func(s *api.AppSpec) { s.Env = map[string]string{"A\x00": ""} }, "env"},
		"NUL in a value":      {func(s *api.AppSpec) { s.Env = map[string]string{"A": "x\x00"} }, "env"},
		"negative port":       {func(s *api.AppSpec) { s.Port = -1 }, "port"},
		"port too high":       {func(s *api.AppSpec) { s.Port = 65536 }, "port"},
		"no port":             {func(s *api.AppSpec) { s.Port, s.Publish = 0, "" }, ""},
		"publish, no port":    {func(s *api.AppSpec) { s.Port = 0 }, "publish"},
		"negative cores":      {func(s *api.AppSpec) { s.Resources.CPUCores = -0.1 }, "resources.cpu_cores"},
		"too many cores":      {func(s *api.AppSpec) { s.Resources.CPUCores = 1025 }, "resources.cpu_cores"},
		"no limits":           {func(s *api.AppSpec) { s.Resources = api.Resources{} }, ""},
		"too little memory":   {func(s *api.AppSpec) { s.Resources.MemBytes = 6<<20 - 1 }, "resources.mem_bytes"},
		"negative memory":     {func(s *api.AppSpec) { s.Resources.MemBytes = -1 }, "resources.mem_bytes"},
		"negative min ready":  {func(s *api.AppSpec) { s.MinReadyS = -1 }, "min_ready_s"},
		"min ready too long":  {func(s *api.AppSpec) { s.MinReadyS = 241 }, "min_ready_s"},
		"unknown policy":      {func(s *api.AppSpec) { s.Restart = "sometimes" }, "restart"},
		"never restart":       {func(s *api.AppSpec) { s.Restart = api.RestartNo }, ""},
	} {
		spec := validSpec()
		c.mutate(&spec)
		err := spec.Validate()
		namesField := errors.Is(err, api.Invalid) && strings.Contains(api.AsError(err).Detail, c.wantField)
		if c.wantField == "" && err != nil || c.wantField != "" && !namesField {
			t.Errorf("%s: Validate() = %v, want invalid field %q", name, err, c.wantField)
		}
	}
}

func envOfSize(n int) map[string]string {
	env := map[string]string{}
	for i := range n {
		env[fmt.Sprint("V", i)] = ""
	}
	return env
}

func TestPublish(t *testing.T) {
	for text, want := range map[string]bool{
		"0.0.0.0:80":      true,
		"127.0.0.1:65535": true,
		"[::]:8080":       true,
		"[fd00::1]:1":     true,
		"":                true,
		"8080":            false,
		":8080":           false,
		"localhost:80":    false,
		"web.example:80":  false,
		"0.0.0.0":         false,
		"0.0.0.0:":        false,
		"0.0.0.0:0":       false,
		"0.0.0.0:65536":   false,
		"0.0.0.0:-1":      false,
		"0.0.0.0:+80":     false,
		"0.0.0.0:http":    false,
		"0.0.0.0: 80":     false,
		"::1:80":          false,
		"256.0.0.1:80":    false,
		"0.0.0.0:80:80":   false,
		"0.0.0.0:80/udp":  false,
		"1.2.3:80":        false,
		"0.0.0.0:80\n":    false,
	} {
		spec := validSpec()
		spec.Publish = text
		err := spec.Validate()
		if want != (err == nil) || err != nil && !strings.Contains(err.Error(), "publish must be ADDR:PORT") {
			t.Errorf("Validate() with publish %q = %v, want valid = %v", text, err, want)
		}
	}
}

func TestMinReady(t *testing.T) {
	for seconds, want := range map[int]time.Duration{0: 10 * time.Second, 1: time.Second, 240: 4 * time.Minute} {
		if got := (api.AppSpec{MinReadyS: seconds}).MinReady(); got != want || got > api.Deploy.Timeout()/3 {
			t.Errorf("MinReady() for %d = %v, want %v, within a third of the timeout", seconds, got, want)
		}
	}
}

func TestPlacement(t *testing.T) {
	for name, c := range map[string]struct {
		app       string
		placement api.Placement
		valid     bool
	}{
		"a node":     {"web", api.Placement{Node: "web-1"}, true},
		"labels":     {"web", api.Placement{Labels: api.Labels{"role": "web"}}, true},
		"neither":    {"web", api.Placement{}, false},
		"both":       {"web", api.Placement{Node: "web-1", Labels: api.Labels{"role": "web"}}, false},
		"bad name":   {"Web", api.Placement{Node: "web-1"}, false},
		"bad labels": {"web", api.Placement{Labels: api.Labels{"a b": ""}}, false},
	} {
		err := api.PutAppRequest{App: c.app, AppSpec: validSpec(), Placement: c.placement}.Validate()
		if c.valid != (err == nil) || err != nil && !errors.Is(err, api.Invalid) {
			t.Errorf("%s: Validate() = %v, want valid = %v", name, err, c.valid)
		}
	}
}

func TestDeployPayload(t *testing.T) {
	payload := func(mutate func(*api.DeployPayload)) api.DeployPayload {
		p := api.DeployPayload{DeploymentID: "dep_1", AppID: "app_1", App: "web", Revision: 1, AppSpec: validSpec()}
		mutate(&p)
		return p
	}
	if err := payload(func(*api.DeployPayload) {}).Validate(); err != nil {
		t.Error(err)
	}
	for wantErr, mutate := range map[string]func(*api.DeployPayload){
		"deployment_id":   func(p *api.DeployPayload) { p.DeploymentID = "../dep" },
		"revision":        func(p *api.DeployPayload) { p.Revision = 0 },
		"app_id":          func(p *api.DeployPayload) { p.AppID = strings.Repeat("x", 65) },
		"app is required": func(p *api.DeployPayload) { p.App = "a/b" },
		"image":           func(p *api.DeployPayload) { p.Image = "" },
	} {
		err := payload(mutate).Validate()
		if !errors.Is(err, api.Invalid) || !strings.Contains(api.AsError(err).Detail, wantErr) {
			t.Errorf("Validate() = %v, want an Invalid error containing %q", err, wantErr)
		}
	}
}
