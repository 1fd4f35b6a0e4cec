package console

import (
	"bytes"
	"crypto/sha256"
	"embed"
	"errors"
	"fmt"
	"html/template"
	"io/fs"
	"net/http"
	"path"
	"strings"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

//go:embed templates static
var files embed.FS

// staticVersion is part of each asset's URL, so that browsers can cache assets
// until they change.
var staticVersion = sync.OnceValue(func() string {
	hash := sha256.New()
	names, _ := fs.Glob(files, "static/*")
	for _, name := range names {
		data, _ := files.ReadFile(name)
		hash.Write(data)
	}
	return fmt.Sprintf("%x", hash.Sum(nil)[:6])
})

func serveStatic(w http.ResponseWriter, r *http.Request) {
	if r.PathValue("version") == staticVersion() {
		w.Header().Set("Cache-Control", "public, max-age=31536000, immutable")
	}
	http.NewResponseController(w).SetWriteDeadline(time.Now().Add(ioTimeout))
	http.ServeFileFS(w, r, files, "static/"+r.PathValue("file"))
}

// sharedTemplates names the template set that has the components but no page.
const sharedTemplates = ""

// templateSets maps page names to their templates, which are parsed on first use.
type templateSets map[string]func() *template.Template

// loadTemplates returns a template set for each file in templates/pages.
func loadTemplates(clock func() time.Time, appLimited bool) templateSets {
	parse := func(patterns ...string) func() *template.Template {
		return sync.OnceValue(func() *template.Template {
			return template.Must(template.New("").Funcs(templateFuncs(clock, appLimited)).ParseFS(files, patterns...))
		})
	}
	sets := templateSets{sharedTemplates: parse("templates/*.html")}
	pages, _ := fs.Glob(files, "templates/pages/*.html")
	for _, file := range pages {
		sets[strings.TrimSuffix(path.Base(file), ".html")] = parse("templates/*.html", file)
	}
	return sets
}

// renderPage writes a complete HTML page. section is the sidebar link to highlight.
func renderPage[T any](r *request, status int, name, section string, data T) error {
	return r.render(status, name, "layout", view[T]{layout{r, section}, data})
}

// renderFragment writes one component for the console's JavaScript to insert into the page.
func (r *request) renderFragment(status int, name string, data any) error {
	return r.render(status, sharedTemplates, name, data)
}

func (r *request) render(status int, set, name string, data any) error {
	sets := r.console.templates
	if len(r.identity.Apps) > 0 {
		sets = r.console.appLimitedTemplates
	}
	var body bytes.Buffer
	if err := sets[set]().ExecuteTemplate(&body, name, data); err != nil {
		return fmt.Errorf("render template: %w", err)
	}
	http.NewResponseController(r.w).SetWriteDeadline(time.Now().Add(ioTimeout))
	r.w.Header().Set("Content-Type", "text/html; charset=utf-8")
	r.w.WriteHeader(status)
	body.WriteTo(r.w)
	return nil
}

func (r *request) renderError(err error) {
	e := r.publicError(err)
	if r.fromJavaScript() {
		err = r.renderFragment(e.Status, "error", e.Detail)
	} else {
		err = renderPage(r, e.Status, "error", "", e)
	}
	if err != nil {
		http.Error(r.w, r.publicError(err).Detail, http.StatusInternalServerError)
	}
}

// publicError returns the form of err that users may see, and logs any internal
// cause that it hides.
func (r *request) publicError(err error) *api.Error {
	e := api.AsError(err)
	if cause := errors.Unwrap(e); cause != nil && r.Context().Err() == nil {
		r.console.cfg.Log.Error("console request failed", "route", r.Pattern, "err", cause)
	}
	return e
}
