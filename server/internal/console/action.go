package console

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/server/internal/compose"
	"github.com/beckon-fleet/beckon/server/internal/console/form"
)

func allActions() map[string]anyAction {
	all := map[string]anyAction{}
	for _, group := range []map[string]anyAction{
		nodeActions, connectActions, appActions, editorActions, rolloutActions, commandActions,
		recoveryActions, secretActions, accessActions, tokenActions, alertActions, settingsActions, ingressActions,
		databaseActions, backupActions, buildActions, gitActions, imageActions, upgradeActions, meshActions,
		clusterActions, volumeActions, scheduleActions,
	} {
		maps.Copy(all, group)
	}
	return all
}

// An action maps a form to an API request. GET /actions/NAME returns its dialog,
// and POST submits it. The query identifies the target. In title, help and
// message, $name stands for the value of that parameter; see [displayValues].
type action[Req, Res any] struct {
	endpoint api.Endpoint[Req, Res]
	build    func(*form.Values) Req

	label       string // text of the button that opens the dialog
	submitLabel string // default: label
	title, help string
	message     string // shown on success
	fields      []form.Field
	destructive bool

	// The remaining fields are optional.

	// bulkParam names a parameter that may be repeated, with one request per value.
	bulkParam string
	// prepare adds current values or a plan to the dialog.
	prepare func(*request, *dialog)
	// preview returns side effects that the user must confirm first.
	preview func(*request, Req) []string
	// redirect returns the page to open on success.
	redirect func(Res) string
	// resultTemplate names a component that displays the response in the form.
	resultTemplate string
	// result returns the data to pass to resultTemplate. Default: the response.
	result func(*request, Req, Res) any
}

// adminOnly returns a copy of e that requires the admin scope, so that an action
// with this endpoint is hidden from users who are not admins. Use it if the action
// sets request fields that need a higher scope than the endpoint itself does.
func adminOnly[Req, Res any](e api.Endpoint[Req, Res]) api.Endpoint[Req, Res] {
	e.Scope = api.ScopeAdmin
	return e
}

// anyAction is an [action] or [uploadAction] with any request and response types.
type anyAction interface {
	describe() (button, api.AnyEndpoint)
	dialog(r *request, target string) dialog
	submit(r *request) error
}

// dialog is the data of the "dialog" and "form" components.
type dialog struct {
	Title, Help string
	Submit      button
	Fields      []form.Field
	ShortFields []form.Field // displayed after Fields, in two columns
	Plan        *api.Plan
}

func (d *dialog) field(name string) *form.Field {
	return &d.Fields[slices.IndexFunc(d.Fields, func(f form.Field) bool { return f.Name == name })]
}

// set changes the initial value of a field.
func (d *dialog) set(name string, value any) { d.field(name).Value = fmt.Sprint(value) }

func serveAction(r *request) error {
	a, ok := r.console.actions[r.PathValue("action")]
	if !ok {
		return api.Errorf(api.NotFound, "unknown action; reload the page")
	}
	// Accept only requests from the console's JavaScript. A dialog's text comes from
	// the query, so a crafted link could name one target and act on another.
	if !r.fromJavaScript() {
		return api.Errorf(api.Invalid, "actions must be started from a console page, with JavaScript enabled")
	}
	if r.Method == http.MethodPost {
		return a.submit(r)
	}
	d := a.dialog(r, r.URL.RequestURI())
	if r.err != nil {
		return r.err
	}
	return r.renderFragment(http.StatusOK, "dialog", d)
}

func (a action[Req, Res]) describe() (button, api.AnyEndpoint) {
	return button{Label: a.label, Destructive: a.destructive}, a.endpoint
}

func (a action[Req, Res]) dialog(r *request, target string) dialog {
	d := dialog{
		Title:  expand(a.title, r.Form),
		Help:   expand(a.help, r.Form),
		Submit: button{cmp.Or(a.submitLabel, a.label), target, a.destructive},
		Fields: slices.Clone(a.fields),
	}
	if a.prepare != nil {
		a.prepare(r, &d)
	}
	return d
}

func expand(text string, params url.Values) string {
	return os.Expand(text, func(name string) string { return strings.Join(displayValues(params, name), ", ") })
}

// displayValues returns the values of a parameter as the user should see them.
// Resource names can be reused, so a button passes an ID in a parameter such as
// "node", and the name to display in "node_name".
func displayValues(params url.Values, param string) []string {
	if names := params[param+"_name"]; len(names) == len(params[param]) {
		return names
	}
	return params[param]
}

func (a action[Req, Res]) submit(r *request) error {
	requests, err := a.buildRequests(r)
	if err != nil {
		return err
	}
	if r.Form.Has("curl") {
		return a.showCurl(r, requests)
	}
	if a.preview != nil && !r.Form.Has("confirmed") {
		var effects []string
		for _, req := range requests {
			effects = append(effects, a.preview(r, req)...)
		}
		if r.err != nil {
			return r.err
		}
		if len(effects) > 0 {
			return r.renderFragment(http.StatusOK, "side-effects", effects)
		}
	}
	if len(requests) > 1 {
		return a.submitBulk(r, requests)
	}
	res, err := client.Call(r.Context(), r.client, a.endpoint, requests[0])
	switch {
	case err != nil && r.Form.Has("compose") && r.allowed(api.DeployApp):
		e := r.publicError(err)
		return r.renderFragment(e.Status, "compose-errors", compose.Locate(r.FormValue("compose"), e.Detail))
	case err != nil:
		return err
	case a.result != nil:
		return r.renderFragment(http.StatusOK, a.resultTemplate, a.result(r, requests[0], res))
	case a.resultTemplate != "":
		return r.renderFragment(http.StatusOK, a.resultTemplate, res)
	case a.redirect != nil:
		return r.writeSuccess(expand(a.message, r.Form), a.redirect(res))
	}
	return r.writeSuccess(expand(a.message, r.Form), "")
}

// buildRequests returns one API request for each target.
func (a action[Req, Res]) buildRequests(r *request) (requests []Req, err error) {
	values := &form.Values{Form: maps.Clone(r.Form), Redact: r.Form.Has("curl")}
	if a.bulkParam == "" {
		req := a.build(values)
		return []Req{req}, values.Err()
	}
	targets := r.Form[a.bulkParam]
	if len(targets) == 0 || len(targets) > api.MaxPage {
		return nil, api.Errorf(api.Invalid, "select 1 to %d items", api.MaxPage)
	}
	values.Form.Del(a.bulkParam)
	values.Form.Del(a.bulkParam + "_name")
	if len(targets)*len(values.Form.Encode()) > api.MaxBody { // each request has its own copy of the form
		return nil, api.Errorf(api.Invalid, "the form is too large for %s", count(len(targets), "item"))
	}
	for _, target := range targets {
		values.Form.Set(a.bulkParam, target)
		requests = append(requests, a.build(values))
	}
	return requests, values.Err()
}

// submitBulk sends every request, even if some fail, and names the failed targets.
func (a action[Req, Res]) submitBulk(r *request, requests []Req) error {
	var failures []string
	var code api.Code
	for i, req := range requests {
		if _, err := client.Call(r.Context(), r.client, a.endpoint, req); err != nil {
			e := r.publicError(err)
			failures, code = append(failures, displayValues(r.Form, a.bulkParam)[i]+": "+e.Detail), e.Code
		}
	}
	if len(failures) > 0 {
		return api.Errorf(code, "%d succeeded and %d failed:\n%s",
			len(requests)-len(failures), len(failures), strings.Join(failures, "\n"))
	}
	return r.writeSuccess(expand(a.message, r.Form), "")
}

// writeSuccess instructs the console's JavaScript to show message and to open
// location, or to refresh the page if location is empty.
func (r *request) writeSuccess(message, location string) error {
	r.w.Header().Set("Content-Type", "application/json")
	return json.NewEncoder(r.w).Encode(map[string]string{"message": message, "location": location})
}

func (a action[Req, Res]) showCurl(r *request, requests []Req) error {
	var commands []string
	for _, req := range requests {
		target, _ := a.endpoint.Encode(req)
		var args []string
		if a.endpoint.HasBody() {
			body, err := json.Marshal(req)
			if err != nil {
				return fmt.Errorf("encode request: %w", err)
			}
			args = append(args, "-H 'Content-Type: application/json'", "-d "+shellQuote(string(body)))
		}
		commands = append(commands, r.curlCommand(a.endpoint.Method, target, args...))
	}
	return r.renderFragment(http.StatusOK, "copyable", strings.Join(commands, "\n"))
}

// curlCommand returns a request to the operator API as a shell command, with each
// of args on a line of its own.
func (r *request) curlCommand(method, target string, args ...string) string {
	lines := []string{
		"curl -X " + method + " " + shellQuote(r.origin()+target), `-H "Authorization: Bearer $BECKON_TOKEN"`,
	}
	return strings.Join(append(lines, args...), " \\\n  ")
}

func shellQuote(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }
