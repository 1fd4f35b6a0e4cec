package console

import (
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/server/internal/console/inprocess"
)

const (
	// javaScriptHeader marks requests from the console's JavaScript. Other sites cannot
	// make a browser send it.
	javaScriptHeader = "Console-Request"

	maxFormBytes = 3 * api.MaxBody // URL encoding can triple the size
	// maxSmallFormBytes applies to anonymous and read-only users.
	maxSmallFormBytes = 16 << 10

	ioTimeout = 30 * time.Second
)

// request is a browser request together with an API client for its user.
type request struct {
	*http.Request
	w        http.ResponseWriter
	console  *Console
	client   *client.Client
	identity api.Identity // zero on public routes
	err      error        // first error while loading data; see [get]
	// hostAccess is set on the pages of an app that has host access. Changing such an
	// app requires the admin scope instead of the deploy scope.
	hostAccess bool
}

func (c *Console) newRequest(w http.ResponseWriter, r *http.Request) *request {
	transport := inprocess.Transport{Handler: c.cfg.API, RemoteAddr: r.RemoteAddr}
	header := http.Header{"Authorization": {"Bearer " + c.cfg.SignIn.Credential(r)}}
	return &request{Request: r, w: w, console: c, client: client.New("http://localhost", transport, header)}
}

// parseForm reads the query and, after checking its origin, the body of a POST.
// The size limit depends on r.identity.
func (r *request) parseForm() error {
	if r.Method == http.MethodPost {
		if err := r.console.cfg.SignIn.CheckOrigin(r.Request); err != nil {
			return err
		}
	}
	limit := int64(maxSmallFormBytes)
	if r.identity.Scope.Includes(api.ScopeOperate) {
		limit = maxFormBytes
	}
	body := r.Body
	r.Body = http.MaxBytesReader(r.w, body, limit)
	err := r.ParseForm()
	r.Body = body // a body that is not a form goes to the API, which has its own limits
	if err != nil {
		return api.Errorf(api.Invalid, "cannot read the form: %v", err)
	}
	if len(r.PostForm) > 0 {
		// The body has been read. An expired deadline would cancel a slow action.
		http.NewResponseController(r.w).SetReadDeadline(time.Time{})
	}
	return nil
}

func (r *request) fromJavaScript() bool { return r.Header.Get(javaScriptHeader) != "" }

func (r *request) redirect(location string) error {
	http.Redirect(r.w, r.Request, location, http.StatusSeeOther)
	return nil
}

// allowed predicts whether the API lets the user call e. It only decides what
// to display; the API enforces permissions.
func (r *request) allowed(e api.AnyEndpoint) bool {
	info := e.Describe()
	if r.hostAccess && info.Scope == api.ScopeDeploy {
		info.Scope = api.ScopeAdmin
	}
	return r.identity.Scope.Includes(info.Scope) && (len(r.identity.Apps) == 0 || info.AllowAppLimitedTokens)
}

// filter returns a query parameter that the user typed.
func (r *request) filter(name string) string { return strings.TrimSpace(r.FormValue(name)) }

// pageRequest selects the page of a list that the browser asked for.
func (r *request) pageRequest() api.PageRequest { return api.PageRequest{After: r.FormValue("after")} }

// get calls the API and stores any error in r.err. Once r.err is set, it returns
// zero values without sending requests, so callers need to check for errors only
// once.
func get[Req, Res any](r *request, e api.Endpoint[Req, Res], req Req) (res Res) {
	if r.err == nil {
		res, r.err = client.Call(r.Context(), r.client, e, req)
	}
	return res
}

// getOptional is like get, but returns nil if the resource does not exist or
// the user may not read it.
func getOptional[Req, Res any](r *request, e api.Endpoint[Req, Res], req Req) *Res {
	if r.err != nil || !r.allowed(e) {
		return nil
	}
	res := get(r, e, req)
	if errors.Is(r.err, api.NotFound) {
		r.err = nil
		return nil
	}
	return &res
}

// getFiltered is like get, for a list that the user can filter. If a filter names
// something that does not exist, the list is empty.
func getFiltered[Req, T any](r *request, e api.Endpoint[Req, api.Page[T]], req Req) api.Page[T] {
	r.require(e)
	if page := getOptional(r, e, req); page != nil {
		return *page
	}
	return api.Page[T]{}
}

// require stores an error in r unless the user may call e. A page calls it so
// that nobody fills in a form that the API would reject.
func (r *request) require(e api.AnyEndpoint) {
	if r.err == nil && !r.allowed(e) {
		r.err = api.Errorf(api.InsufficientScope,
			"your sign-in does not permit this; it requires the %s scope", e.Describe().Scope)
	}
}
