package api

import (
	"net/http"
	"time"
)

// A Webhook redeploys an app when one of its git repositories receives a push.
type Webhook struct {
	ID  string `json:"id"`
	App string `json:"app"`
	// Where the git host sends its requests. It is only a path if the server has no
	// public URL.
	URL string `json:"url"`
	// Whether a push may deploy a spec that has host access, such as a bind mount or
	// a privileged container.
	AllowHostAccess bool      `json:"allow_host_access,omitempty"`
	CreatedBy       string    `json:"created_by,omitempty"`
	UpdatedAt       time.Time `json:"updated_at"`
	// The latest request with a valid signature.
	LastDelivery *WebhookDelivery `json:"last_delivery,omitempty"`
}

// WebhookDelivery is the outcome of a request from a git host.
type WebhookDelivery struct {
	// The build that the push started. Omitted if the push was ignored or refused.
	BuildID string `json:"build_id,omitempty"`
	// What happened, such as why the request was ignored.
	Message    string    `json:"message"`
	ReceivedAt time.Time `json:"received_at"`
}

// HTTPStatus returns 202 if the request started a build and 200 otherwise.
func (d WebhookDelivery) HTTPStatus() int { return waitStatus(true, d.BuildID == "") }

// PutWebhook creates an app's webhook or replaces its settings. The URL does not
// change. It fails with invalid_state if the app has no git source.
var PutWebhook = Endpoint[PutWebhookRequest, Webhook]{
	Method: http.MethodPut, Path: "/api/v1/apps/{app}/webhook", Scope: ScopeDeploy, AllowAppLimitedTokens: true,
	Errors: []Code{NotFound, InvalidState},
}

// PutWebhookRequest holds the settings of a webhook.
type PutWebhookRequest struct {
	WriteOptions
	// App ID or name.
	App string `path:"app" json:"-"`
	// Secret that is also entered at the git host. It is never returned.
	Secret string `json:"secret" limit:"16..255"`
	// Let a push deploy a spec that has host access. Anyone who can push to the
	// repository can then get root on the app's nodes. Requires the admin scope.
	AllowHostAccess bool `json:"allow_host_access,omitempty"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (r PutWebhookRequest) Validate() error {
	if len(r.Secret) < 16 || len(r.Secret) > 255 || !isSingleLine(r.Secret) {
		return Errorf(Invalid, "secret must be a single line of 16 to 255 bytes")
	}
	return nil
}

// GetWebhook returns an app's webhook.
var GetWebhook = Endpoint[AppRequest, Webhook]{
	Method: http.MethodGet, Path: "/api/v1/apps/{app}/webhook", Scope: ScopeRead, AllowAppLimitedTokens: true,
	Errors: []Code{NotFound},
}

// DeleteWebhook deletes an app's webhook.
var DeleteWebhook = Endpoint[DeleteWebhookRequest, Webhook]{
	Method: http.MethodDelete, Path: "/api/v1/apps/{app}/webhook", Scope: ScopeDeploy, AllowAppLimitedTokens: true,
	Errors: []Code{NotFound},
}

// DeleteWebhookRequest identifies the app whose webhook to delete.
type DeleteWebhookRequest struct {
	WriteOptions
	// App ID or name.
	App string `path:"app" json:"-"`
}

// DeliverWebhook receives an event from GitHub, GitLab or Gitea, authenticated by
// the webhook's secret. It returns 202 if a push started a build, and 200 if the
// event was ignored. The event only determines whether to deploy: the server
// always fetches the repositories and refs that the app names.
var DeliverWebhook = RawEndpoint{
	Method: http.MethodPost, Path: "/api/v1/webhooks/{id}", Public: true,
	RequestContentType: "application/octet-stream", ContentType: "application/json",
	AltStatuses: []int{http.StatusAccepted}, Params: DeliverWebhookRequest{}, Response: WebhookDelivery{},
	Errors: []Code{NotFound, SignatureInvalid, TooLarge},
}

// DeliverWebhookRequest identifies a webhook.
type DeliverWebhookRequest struct {
	ID string `path:"id" json:"-"`
}
