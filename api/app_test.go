package api_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

type singleService = api.SingleService

// validService returns a valid container service with optional fields set.
func validService() singleService {
	return singleService{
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

func TestSingleService(t *testing.T) {
	for name, c := range map[string]struct {
		mutate    func(*singleService)
		wantField string // field expected in the error; empty if valid
	}{
		"all fields":          {func(*singleService) {}, ""},
		"only an image":       {func(s *singleService) { *s = singleService{Image: "web"} }, ""},
		"no image":            {func(s *singleService) { s.Image = "" }, "image"},
		"long image":          {func(s *singleService) { s.Image = strings.Repeat("x", 256) }, "image"},
		"space in image":      {func(s *singleService) { s.Image = "a b" }, "image"},
		"line break in image": {func(s *singleService) { s.Image = "a\n" }, "image"},
		"NUL in the image":    {func(s *singleService) { s.Image = "a\x00" }, "image"},
		"NUL in argument":     {func(s *singleService) { s.Command = []string{"a", "\x00"} }, "command"},
		"= in a variable":     {func(s *singleService) { s.Env = map[string]string{"A=B": ""} }, "env"},
		"empty variable name": {func(s *singleService) { s.Env = map[string]string{"": "x"} }, "env"},
		"NUL in a name":       {func(s *singleService) { s.Env = map[string]string{"A\x00": ""} }, "env"},
		"NUL in a value":      {func(s *singleService) { s.Env = map[string]string{"A": "x\x00"} }, "env"},
		"negative port":       {func(s *singleService) { s.Port = -1 }, "port"},
		"port too high":       {func(s *singleService) { s.Port = 65536 }, "port"},
		"no port":             {func(s *singleService) { s.Port, s.Publish = 0, "" }, ""},
		"publish, no port":    {func(s *singleService) { s.Port = 0 }, "publish"},
		"negative cores":      {func(s *singleService) { s.Resources.CPUCores = -0.1 }, "resources.cpu_cores"},
		"too many cores":      {func(s *singleService) { s.Resources.CPUCores = 1025 }, "resources.cpu_cores"},
		"no limits":           {func(s *singleService) { s.Resources = api.Resources{} }, ""},
		"too little memory":   {func(s *singleService) { s.Resources.MemBytes = 6<<20 - 1 }, "resources.mem_bytes"},
		"negative memory":     {func(s *singleService) { s.Resources.MemBytes = -1 }, "resources.mem_bytes"},
		"negative min ready":  {func(s *singleService) { s.MinReadyS = -1 }, "min_ready_s"},
		"min ready too long":  {func(s *singleService) { s.MinReadyS = 241 }, "min_ready_s"},
		"unknown policy":      {func(s *singleService) { s.Restart = "sometimes" }, "restart"},
		"never restart":       {func(s *singleService) { s.Restart = api.RestartNo }, ""},
	} {
		spec := validService()
		c.mutate(&spec)
		_, err := spec.ToSpec("web")
		namesField := errors.Is(err, api.Invalid) && strings.Contains(api.AsError(err).Detail, c.wantField)
		if c.wantField == "" && err != nil || c.wantField != "" && !namesField {
			t.Errorf("%s: ToSpec() = %v, want invalid field %q", name, err, c.wantField)
		}
	}
}

func TestPublishAddressValidation(t *testing.T) {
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
		spec := validService()
		spec.Publish = text
		_, err := spec.ToSpec("web")
		if want != (err == nil) || err != nil && !strings.Contains(err.Error(), "publish must be ADDR:PORT") {
			t.Errorf("ToSpec() with publish %q = %v, want valid = %v", text, err, want)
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
		"neither":    {"web", api.Placement{}, true},
		"both":       {"web", api.Placement{Node: "web-1", Labels: api.Labels{"role": "web"}}, false},
		"bad name":   {"Web", api.Placement{Node: "web-1"}, false},
		"bad labels": {"web", api.Placement{Labels: api.Labels{"a b": ""}}, false},
	} {
		definition := api.AppDefinition{SingleService: validService(), Placement: c.placement}
		err := api.PutAppRequest{App: c.app, AppDefinition: definition}.Validate()
		if c.valid != (err == nil) || err != nil && !errors.Is(err, api.Invalid) {
			t.Errorf("%s: Validate() = %v, want valid = %v", name, err, c.valid)
		}
	}
}

func TestAppRequestValidation(t *testing.T) {
	for _, c := range []struct {
		req        api.Payload
		body, want string
	}{
		{&api.PutAppRequest{App: "web"}, `{"node": "n"}`, "specify an image"},
		{&api.DeployAppRequest{App: "web"}, `{}`, ""},
		{&api.DeployAppRequest{App: "web"}, `{"env": {"A": "1"}}`, "image"},
		{&api.DeployAppRequest{App: "web"}, `{"compose": "x", "port": 80}`, "only one of"},
		{&api.DeployAppRequest{App: "web"}, `{"variables": {"A": "1"}}`, "requires compose"},
		{&api.DeployAppRequest{App: "web"}, `{"file_conflicts": "x"}`, "file_conflicts"},
		{&api.PlanAppRequest{App: "web"}, `{"rollback_to": 0, "image": "x"}`, "rollback_to"},
		{&api.ChangeAppRequest{}, `{"services": ["a/b"]}`, "services"},
		{&api.UpdateAppEnvRequest{}, `{"set": {"A": "hunter2"}, "unset": ["A"]}`, "also appears"},
		{&api.CreateOperatorTokenRequest{Name: "ci"}, `{"scope": "admin", "apps": ["web"]}`, "admin"},
		{&api.CreateOperatorTokenRequest{Name: "ci"}, `{"scope": "read", "apps": []}`, "not be empty"},
		{&api.SetSecretRequest{Secret: "db"}, `{"allowed_apps": ["*"]}`, "allowed_apps"},
		{&api.Report{}, `{"volumes": [{"app": "web"}]}`, "volumes[0].key"},
	} {
		if err := api.UnmarshalStrict([]byte(c.body), c.req); err != nil {
			t.Fatal(err)
		}
		wantInvalid(t, c.body, c.req.Validate(), c.want)
	}
}
