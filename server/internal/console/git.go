package console

import (
	"crypto/rand"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/console/form"
)

func loadGitCredentials(r *request) api.Page[api.GitCredential] {
	return get(r, api.ListGitCredentials, api.ListGitCredentialsRequest{PageRequest: r.pageRequest()})
}

// savedWebhook holds the values that the user must enter in the webhook settings of
// the git hosting service.
type savedWebhook struct{ URL, Secret string }

var gitActions = map[string]anyAction{
	"git/token": gitLoginAction("Add token", "Add an access token",
		"For https and http URLs. The token needs only read access, and cannot be displayed again.",
		"https://github.com/example",
		form.Field{
			Name: "username", Label: "Username", Placeholder: "git",
			Help: "If this is empty, an existing credential for the URL keeps its username.",
		},
		form.Field{Name: "password", Label: "Access token or password", Type: "password", Required: true}),
	"git/ssh-key": gitLoginAction("Add SSH key", "Add an SSH key",
		"The server generates a key pair and shows the public key, which you add to the repository as a deploy key.",
		"git@github.com:example/shop.git",
		form.Field{
			Name: "ssh_key", Label: "Existing private key", Type: "textarea", Help: "Optional. Without a passphrase.",
		},
		form.Field{
			Name: "known_hosts", Label: "Host keys", Type: "textarea",
			Help: "In known_hosts format. Default: the keys that the host presents when you first add the URL.",
		}),
	"git/logout": action[api.DeleteGitCredentialRequest, api.GitCredential]{
		endpoint: api.DeleteGitCredential, destructive: true,
		label: "Remove", title: "Remove the credential for $url?", message: "Removed the credential for $url",
		help: "Later deploys cannot fetch the private repositories that depend on it.",
		build: func(v *form.Values) api.DeleteGitCredentialRequest {
			return api.DeleteGitCredentialRequest{URL: v.String("url")}
		},
	},
	"webhook/set": action[api.PutWebhookRequest, api.Webhook]{
		endpoint: api.PutWebhook, prepare: fillWebhook, resultTemplate: "saved-webhook",
		label: "Set webhook", submitLabel: "Save", title: "Webhook of $app",
		help: "Each push then rebuilds and deploys the app. Saving replaces any earlier secret.",
		fields: []form.Field{{
			Name: "secret", Label: "Secret", Type: "password", Help: "Leave it empty to generate one.",
		}},
		build: func(v *form.Values) api.PutWebhookRequest {
			if v.String("secret") == "" {
				v.Form.Set("secret", rand.Text())
			}
			return api.PutWebhookRequest{
				App: v.String("app"), Secret: strings.TrimSpace(v.Secret("secret")),
				AllowHostAccess: v.Bool("host_access"),
			}
		},
		result: func(r *request, req api.PutWebhookRequest, res api.Webhook) any {
			return savedWebhook{r.absoluteURL(res.URL), req.Secret}
		},
	},
	"webhook/remove": action[api.DeleteWebhookRequest, api.Webhook]{
		endpoint: api.DeleteWebhook, destructive: true,
		label: "Remove webhook", title: "Remove the webhook of $app?", message: "Webhook removed",
		help:  "Pushes no longer deploy the app. An unfinished build that a push started is canceled.",
		build: func(v *form.Values) api.DeleteWebhookRequest { return api.DeleteWebhookRequest{App: v.String("app")} },
	},
}

// gitLoginAction returns an action that stores one kind of credential, given the
// two fields that are specific to it.
func gitLoginAction(label, title, help, exampleURL string, first, second form.Field) anyAction {
	return action[api.PutGitCredentialRequest, api.GitCredential]{
		endpoint: api.PutGitCredential, resultTemplate: "saved-git-credential",
		label: label, submitLabel: "Save", title: title, help: help,
		fields: []form.Field{
			{
				Name: "url", Label: "Repository URL", Placeholder: exampleURL, Required: true,
				Help: "The credential also applies to the repositories below this URL.",
			},
			first, second,
			{
				Name: "apps", Label: "Apps that may use it", Placeholder: "Any app",
				Help: "If this is empty, an existing credential for the URL keeps its list of apps.",
			},
		},
		build: func(v *form.Values) api.PutGitCredentialRequest {
			return api.PutGitCredentialRequest{
				URL: v.String("url"), Username: v.String("username"), Password: v.OptionalSecret("password"),
				SSHKey: v.OptionalSecret("ssh_key"), KnownHosts: v.Text("known_hosts"), Apps: v.List("apps"),
			}
		},
	}
}

// fillWebhook adds the host access checkbox to the webhook dialog, for admins only.
func fillWebhook(r *request, d *dialog) {
	if !r.identity.Scope.Includes(api.ScopeAdmin) {
		return
	}
	d.Fields = append(d.Fields, form.Field{
		Name: "host_access", Type: "checkbox", Label: "Allow pushes to deploy settings with host access",
		Help: "Everyone who can push gets root access to the app's nodes.",
	})
	if w := getOptional(r, api.GetWebhook, api.AppRequest{App: r.FormValue("app")}); w != nil {
		d.set("host_access", w.AllowHostAccess)
	}
}
