package console

import (
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/console/form"
)

func loadSecrets(r *request) api.Page[api.Secret] {
	return get(r, api.ListSecrets, api.ListSecretsRequest{PageRequest: r.pageRequest()})
}

func loadSecret(r *request) api.SecretDetails {
	return get(r, api.GetSecret, api.SecretRequest{Secret: r.PathValue("secret")})
}

type setSecretAction = action[api.SetSecretRequest, api.SetSecretResponse]

var secretActions = map[string]anyAction{
	"secret/set": setSecretAction{
		endpoint: api.SetSecret,
		label:    "Set a value", submitLabel: "Save", title: "Set a secret value", message: "Saved $key in $secret",
		help: "The value cannot be displayed again. Apps receive it on their next deploy.",
		fields: []form.Field{
			{Name: "secret", Label: "Secret set", Help: nameHelp + " A new name creates a set.", Required: true},
			{Name: "key", Label: "Variable name", Placeholder: "API_KEY", Required: true},
			{Name: "value", Label: "Value", Type: "textarea", Required: true},
		},
		prepare: func(r *request, d *dialog) { d.set("secret", r.FormValue("default_secret")) },
		build: func(v *form.Values) api.SetSecretRequest {
			values := map[string]string{v.String("key"): v.Secret("value")}
			return api.SetSecretRequest{Secret: v.String("secret"), Values: values}
		},
		redirect: func(res api.SetSecretResponse) string { return "/secrets/" + res.Name },
	},
	"secret/unset": setSecretAction{
		endpoint: api.SetSecret, destructive: true,
		label: "Remove", title: "Remove $key from $secret?", message: "Removed $key",
		help: "Apps lose the value on their next deploy.",
		build: func(v *form.Values) api.SetSecretRequest {
			return api.SetSecretRequest{Secret: v.String("secret"), Unset: []string{v.String("key")}}
		},
	},
	"secret/access": setSecretAction{
		endpoint: api.SetSecret,
		label:    "Edit access", submitLabel: "Save", title: "Access to $secret", message: "Access saved",
		help: "Select nodes only for processes that read the set with beckon-agent run.",
		fields: slices.Concat(
			[]form.Field{{Name: "apps", Label: "Apps that may use it", Placeholder: "Any app"}},
			selectorFields,
			[]form.Field{{Name: "user", Label: "Local user that may read it", Placeholder: "Only root"}},
		),
		prepare: func(r *request, d *dialog) {
			s := get(r, api.GetSecret, api.SecretRequest{Secret: r.FormValue("secret")})
			d.set("apps", strings.Join(s.AllowedApps, ", "))
			d.set("nodes", strings.Join(s.Nodes, ", "))
			d.set("labels", s.Labels)
			d.set("all", s.AllNodes)
			d.set("user", s.AsUser)
		},
		build: func(v *form.Values) api.SetSecretRequest {
			return api.SetSecretRequest{
				Secret: v.String("secret"), NodeSelector: new(parseSelector(v)), AsUser: new(v.String("user")),
				AllowedApps: new(append([]string{}, v.List("apps")...)), // null would keep the old list
			}
		},
	},
	"secret/remove": action[api.DeleteSecretRequest, api.Secret]{
		endpoint: api.DeleteSecret, destructive: true,
		label: "Remove set", title: "Remove the secret set $secret?", message: "Removed $secret",
		help: "Its values are lost permanently.",
		fields: []form.Field{{
			Name: "force", Type: "checkbox", Label: "Remove even if apps use it",
			Help: "They keep running, but cannot be deployed until you update them.",
		}},
		build: func(v *form.Values) api.DeleteSecretRequest {
			return api.DeleteSecretRequest{Secret: v.String("secret"), Force: v.Bool("force")}
		},
		redirect: func(api.Secret) string { return "/secrets" },
	},
}
