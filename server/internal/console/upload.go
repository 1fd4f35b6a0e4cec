package console

import (
	"io"
	"net/http"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/server/internal/console/form"
)

// An uploadAction is like an [action], for an endpoint whose request body is a
// file. Its form has one field of type "body", which is streamed to the API.
type uploadAction[Res any] struct {
	endpoint api.RawEndpoint
	params   func(*form.Values) any // returns a value of the type of endpoint.Params

	label, submitLabel string
	title, help        string
	fields             []form.Field
	message            func(Res) string // shown on success
}

func (a uploadAction[Res]) describe() (button, api.AnyEndpoint) {
	return button{Label: a.label}, a.endpoint
}

func (a uploadAction[Res]) dialog(_ *request, target string) dialog {
	return dialog{Title: a.title, Help: a.help, Submit: button{Label: a.submitLabel, URL: target}, Fields: a.fields}
}

func (a uploadAction[Res]) submit(r *request) error {
	values := &form.Values{Form: r.Form}
	target, header := a.endpoint.Encode(a.params(values))
	if err := values.Err(); err != nil {
		return err
	}
	if r.Form.Has("curl") {
		return r.renderFragment(http.StatusOK, "copyable", r.curlCommand(a.endpoint.Method, target,
			"-H "+shellQuote("Content-Type: "+a.endpoint.RequestContentType), "--data-binary @YOUR_FILE"))
	}
	endpoint := a.endpoint
	endpoint.Path = target
	body := idleTimeoutReader{r.Body, http.NewResponseController(r.w)}
	res, err := client.Upload[Res](r.Context(), r.client, endpoint, header, body, r.ContentLength)
	if err != nil {
		return err
	}
	return r.writeSuccess(a.message(res), "")
}

// idleTimeoutReader extends the connection's read deadline before each read of a
// request body, so that an upload times out only if the client stops sending.
type idleTimeoutReader struct {
	body io.Reader
	conn *http.ResponseController
}

func (r idleTimeoutReader) Read(p []byte) (int, error) {
	r.conn.SetReadDeadline(time.Now().Add(ioTimeout))
	n, err := r.body.Read(p)
	if err == io.EOF {
		r.conn.SetReadDeadline(time.Time{}) // an expired deadline would cancel the request
	}
	return n, err
}
