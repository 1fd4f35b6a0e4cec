package api_test

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

func TestDeployPayload(t *testing.T) {
	// Each key is a substring of the expected validation error, or "" for no error.
	for want, mutate := range map[string]func(*api.DeployPayload){
		"":                func(*api.DeployPayload) {},
		"deployment_id":   func(p *api.DeployPayload) { p.DeploymentID = "../dep" },
		"revision":        func(p *api.DeployPayload) { p.Revision = 0 },
		"app_id":          func(p *api.DeployPayload) { p.AppID = fmt.Sprintf("%065d", 0) },
		"app is required": func(p *api.DeployPayload) { p.App = "a/b" },
		"web.image":       func(p *api.DeployPayload) { p.Spec.Services["web"] = api.Service{} },
		"has no values":   func(p *api.DeployPayload) { p.Spec = p.Spec.Redact() },
		"be redacted":     func(p *api.DeployPayload) { p.RevisionSHA256 = fmt.Sprintf("%064d", 0) },
		"images.web":      func(p *api.DeployPayload) { p.Images = map[string]api.NodeImage{"web": {ID: "../x"}} },
		"keep_existing":   func(p *api.DeployPayload) { p.Spec.SecretFiles["key"] = api.InlineFile{KeepExisting: true} },
		"needs sha256":    func(p *api.DeployPayload) { p.Spec = specWith(t, "") },
	} {
		p := api.DeployPayload{DeploymentID: "dep_1", AppID: "app_1", App: "web", Revision: 1}
		p.Spec = specWith(t, `"files": null`)
		mutate(&p)
		wantInvalid(t, "Validate()", p.Validate(), want)
	}
}

func TestOpenSpec(t *testing.T) {
	for _, c := range []struct {
		fields, appended, want string
		hostAccess             bool
	}{
		{fields: `"job": true`},
		{fields: `"job": true`, appended: " ", want: "does not match"},
		{fields: `"future": "hunter2"`, want: "spec.services.web.future"},
		{fields: `"restart": "sometimes"`, want: "services.web.restart"},
		{fields: `"container": {"privileged": true}`, want: "host_access"},
		{fields: `"container": {"privileged": true}`, hostAccess: true},
	} {
		revision := []byte(`{"salt": "s", "spec": {` + web(`"image": "x", `+c.fields) + `}}`)
		p := api.DeployPayload{RevisionSHA256: fmt.Sprintf("%x", sha256.Sum256(revision)), HostAccess: c.hostAccess}
		spec, err := p.OpenSpec(api.CommandSecrets{Revision: append(revision, c.appended...)})
		wantInvalid(t, c, err, c.want)
		if err == nil && spec.Services["web"].Image != "x" {
			t.Errorf("%+v: OpenSpec() = %+v, want the revision's spec", c, spec)
		}
	}
}

// Each want has the form "{TIER [CAPABILITIES]}", where the tier is the privilege
// level that the command needs on the node.
func TestRequirements(t *testing.T) {
	for _, c := range []struct {
		kind          api.AnyKind
		payload, want string
	}{
		{api.Deploy, `{}`, "{2 [app-services]}"},
		{api.Deploy, `{"host_access": true}`, "{3 [app-services]}"},
		{api.Deploy, `{"spec": {` + container(`"pid": "host"`) + `}}`, "{3 [app-services]}"},
		{api.Stop, `{}`, "{1 []}"},
		{api.Stop, `{"services": ["web"]}`, "{1 [app-services]}"},
		{api.Remove, `{}`, "{2 []}"},
		{api.Remove, `{"volumes": true}`, "{2 [app-volumes]}"},
		{api.RemoveVolume, `{}`, "{2 [app-volumes]}"},
	} {
		if got := fmt.Sprint(c.kind.Requirements(json.RawMessage(c.payload))); got != c.want {
			t.Errorf("%s %s: Requirements() = %s, want %s", c.kind.Name(), c.payload, got, c.want)
		}
	}
}
