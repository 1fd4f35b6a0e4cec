package api

import (
	"net/http"
	"regexp"
	"strings"
	"time"
)

// RegistryCredential authenticates pulls from an image registry.
type RegistryCredential struct {
	// Host and optional port, as in image references. Docker Hub is docker.io.
	Host     string `json:"host"`
	Username string `json:"username"`
	Password string `json:"password"`
}

// RegistryLogin is a stored registry credential, without its password.
type RegistryLogin struct {
	Host     string `json:"host"`
	Username string `json:"username"`
	// Whether the registry accepted the credential when it was stored. False if
	// the server could not reach the registry.
	Verified  bool      `json:"verified"`
	UpdatedAt time.Time `json:"updated_at"`
}

// PutRegistryLogin stores the credential for a registry. Nodes receive it,
// encrypted, with each deploy that uses the registry. It fails with invalid if
// the registry rejects the credential.
var PutRegistryLogin = Endpoint[PutRegistryLoginRequest, RegistryLogin]{
	Method: http.MethodPut, Path: "/api/v1/registry-logins/{host}", Scope: ScopeAdmin,
}

// PutRegistryLoginRequest carries a registry credential.
type PutRegistryLoginRequest struct {
	WriteOptions
	// Host and optional port.
	Host     string `path:"host" json:"-"`
	Username string `json:"username"`
	// Password or access token.
	Password string `json:"password"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (r PutRegistryLoginRequest) Validate() error {
	switch {
	case !registryHostPattern.MatchString(r.Host):
		return Errorf(Invalid, "host must be a registry host with an optional port (example: ghcr.io)")
	case r.Username == "" || len(r.Username) > 255 || strings.ContainsRune(r.Username, ':'):
		return Errorf(Invalid, "username must be 1 to 255 bytes without a colon")
	case r.Password == "" || len(r.Password) > 16<<10:
		return Errorf(Invalid, "password is required and must be at most 16 KiB")
	}
	return nil
}

var registryHostPattern = regexp.MustCompile(`^([a-zA-Z0-9][\w.-]{0,248}|\[[0-9a-fA-F:]{2,39}\])(:\d{1,5})?$`)

// ListRegistryLogins lists registry logins, sorted by host.
var ListRegistryLogins = Endpoint[ListRegistryLoginsRequest, Page[RegistryLogin]]{
	Method: http.MethodGet, Path: "/api/v1/registry-logins", Scope: ScopeRead,
}

// ListRegistryLoginsRequest holds the parameters of [ListRegistryLogins].
type ListRegistryLoginsRequest struct{ PageRequest }

// DeleteRegistryLogin deletes the credential for a registry.
var DeleteRegistryLogin = Endpoint[DeleteRegistryLoginRequest, RegistryLogin]{
	Method: http.MethodDelete, Path: "/api/v1/registry-logins/{host}", Scope: ScopeAdmin,
	Errors: []Code{NotFound},
}

// DeleteRegistryLoginRequest identifies a registry.
type DeleteRegistryLoginRequest struct {
	WriteOptions
	// Host and optional port.
	Host string `path:"host" json:"-"`
}
