package api

import (
	"net/http"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"
)

// GitSource is a directory in a git repository. The server fetches it, so nodes
// need neither access to the repository nor its credentials.
type GitSource struct {
	// An https, http or ssh URL, or USER@HOST:PATH. It must not contain a password
	// or token; store those with [PutGitCredential].
	URL string `json:"url" limit:"1..1024"`
	// Branch, tag or full commit hash. Default: the repository's default branch.
	Ref string `json:"ref,omitempty" limit:"..255"`
	// Subdirectory. Default: the root of the repository.
	Dir string `json:"dir,omitempty"`
}

var (
	scpURLPattern = regexp.MustCompile(`^\w[\w.-]*@[a-zA-Z0-9][\w.-]*:[\w/~][\w./~+-]*$`)
	gitURLPattern = regexp.MustCompile(`^(https?|ssh)://[\w\[][\w.:@/~+%\[\]-]*$`)
	gitRefPattern = regexp.MustCompile(`^[\pL\pN_][\pL\pN_./+@#=,-]*$`)
)

// IsGitURL reports whether text is meant as a repository URL rather than a local
// path. It does not validate the URL.
func IsGitURL(text string) bool {
	address, _, _ := strings.Cut(text, "#")
	return strings.Contains(address, "://") || scpURLPattern.MatchString(address)
}

// ParseGitSource splits URL[#REF[:DIR]], the notation of Docker and Compose. It
// does not validate the parts.
func ParseGitSource(text string) GitSource {
	address, fragment, _ := strings.Cut(text, "#")
	ref, dir, _ := strings.Cut(fragment, ":")
	if dir != "" {
		dir = path.Clean(dir)
	}
	return GitSource{URL: address, Ref: ref, Dir: dir}
}

// String formats the source as URL[#REF[:DIR]].
func (g GitSource) String() string {
	switch {
	case g.Dir != "":
		return g.URL + "#" + g.Ref + ":" + g.Dir
	case g.Ref != "":
		return g.URL + "#" + g.Ref
	}
	return g.URL
}

func (g *GitSource) validate(v validator) {
	if g == nil {
		return
	}
	v.gitURL("url", g.URL)
	v.check(g.Ref == "" || len(g.Ref) <= 255 && gitRefPattern.MatchString(g.Ref) && !strings.Contains(g.Ref, ".."),
		"ref", "must be a branch, tag or commit hash (example: main)")
	v.check(g.Dir == "" || isRelativePath(g.Dir), "dir", relativePathMessage)
}

// gitURL checks a repository URL. Errors never quote the URL, because it may
// contain a token.
func (v validator) gitURL(field, value string) {
	const message = "must be an https, http or ssh URL (example: https://github.com/example/shop.git)"
	v.check(len(value) <= 1024 && !strings.Contains(value, ".."), field, message)
	if scpURLPattern.MatchString(value) {
		return
	}
	u, err := url.Parse(value)
	v.check(err == nil && u.Host != "" && gitURLPattern.MatchString(value), field, message)
	if err == nil && u.User != nil {
		_, hasPassword := u.User.Password()
		v.check(u.Scheme == "ssh" && !hasPassword, field,
			"must not contain credentials; store them with `beckon git login`")
	}
}

// ComposeSource is a Compose project in a git repository. Its files can refer to
// anything else in the repository, but not to the server's files or environment.
type ComposeSource struct {
	GitSource
	// Compose files, relative to dir. Default: the files that Docker Compose would
	// find there.
	Files []string `json:"files,omitempty" limit:"..10"`
	// Compose profiles to enable.
	Profiles []string `json:"profiles,omitempty" limit:"..20"`
	// Variables to interpolate. They override those in the repository's .env file.
	Variables map[string]string `json:"variables,omitempty"`
}

func (c *ComposeSource) validate(v validator) {
	if c == nil {
		return
	}
	c.GitSource.validate(v)
	v.check(len(c.Files) <= 10, "files", "at most 10 are allowed")
	for _, file := range c.Files {
		v.check(isRelativePath(file), "files", relativePathMessage)
	}
	v.check(len(c.Profiles) <= 20 && !slices.ContainsFunc(c.Profiles, func(p string) bool { return !isKey(p, 128) }),
		"profiles", "must be at most 20 names of letters, digits, -, _ or .")
	v.env("variables", c.Variables)
}

func (c *ComposeSource) redact() *ComposeSource {
	if c == nil {
		return nil
	}
	return &ComposeSource{GitSource: c.GitSource, Files: c.Files, Profiles: c.Profiles, Variables: keysOnly(c.Variables)}
}

// GitCredential is a stored credential for git repositories, without its secret.
type GitCredential struct {
	// The repository, or the host or group of repositories, that the credential
	// is used for.
	URL      string `json:"url"`
	Username string `json:"username,omitempty"`
	// SSH public key, in authorized_keys format.
	PublicKey string `json:"public_key,omitempty"`
	// SHA-256 fingerprints of the trusted SSH host keys.
	HostKeyFingerprints []string `json:"host_key_fingerprints,omitempty"`
	// Names of the apps that may use it. Default: all apps.
	Apps      []string  `json:"apps,omitempty"`
	UpdatedAt time.Time `json:"updated_at"`
}

// PutGitCredential stores the credential for the repositories at or below a URL.
// The longest matching URL applies. Credentials never leave the server, except to
// authenticate with the git host.
var PutGitCredential = Endpoint[PutGitCredentialRequest, GitCredential]{
	Method: http.MethodPut, Path: "/api/v1/git-credentials", Scope: ScopeAdmin,
}

// PutGitCredentialRequest carries a password for an HTTP URL or a key for an SSH
// URL.
type PutGitCredentialRequest struct {
	WriteOptions
	// Repository URL or a prefix of whole path elements, such as
	// https://github.com/example. At most 1024 bytes.
	URL string `json:"url"`
	// Default: the user in the URL, the existing credential's username, or git.
	Username string `json:"username,omitempty" limit:"..255"`
	// Password or access token of at most 16 KiB.
	Password string `json:"password,omitempty"`
	// Unencrypted private key of at most 16 KiB in PEM format. Default for an SSH URL:
	// the existing credential's key. For a new credential, the server generates a key
	// pair, whose public key can be added as a deploy key.
	SSHKey string `json:"ssh_key,omitempty"`
	// Trusted host keys in known_hosts format, at most 16 KiB. Default for an SSH
	// URL: the existing credential's host keys or, for a new credential, the keys
	// that the host presents.
	KnownHosts string `json:"known_hosts,omitempty"`
	// Names of the apps that may use the credential. An empty list allows all apps.
	// Default: the existing credential's list, or all apps for a new credential.
	Apps []string `json:"apps,omitzero"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (r PutGitCredentialRequest) Validate() (err error) {
	v := validator{err: &err}
	v.gitURL("url", r.URL)
	v.check(len(r.Username) <= 255 && isSingleLine(r.Username) && !strings.Contains(r.Username, ":"),
		"username", "must be at most 255 bytes without a colon")
	v.check(max(len(r.Password), len(r.SSHKey), len(r.KnownHosts)) <= 16<<10,
		"password", "password, ssh_key and known_hosts must each be at most 16 KiB")
	if strings.HasPrefix(r.URL, "http://") || strings.HasPrefix(r.URL, "https://") {
		v.check(r.Password != "" && isSingleLine(r.Password), "password", "a single line is required for an HTTP URL")
		v.check(r.SSHKey == "" && r.KnownHosts == "", "ssh_key", "ssh_key and known_hosts require an SSH URL")
	} else {
		v.check(r.Password == "", "password", "requires an HTTP URL")
	}
	if err != nil {
		return err
	}
	return validateAppNames("apps", r.Apps)
}

// ListGitCredentials lists git credentials, sorted by URL.
var ListGitCredentials = Endpoint[ListGitCredentialsRequest, Page[GitCredential]]{
	Method: http.MethodGet, Path: "/api/v1/git-credentials", Scope: ScopeRead,
}

// ListGitCredentialsRequest holds the parameters of [ListGitCredentials].
type ListGitCredentialsRequest struct{ PageRequest }

// DeleteGitCredential deletes a git credential.
var DeleteGitCredential = Endpoint[DeleteGitCredentialRequest, GitCredential]{
	Method: http.MethodDelete, Path: "/api/v1/git-credentials", Scope: ScopeAdmin, Errors: []Code{NotFound},
}

// DeleteGitCredentialRequest identifies a git credential.
type DeleteGitCredentialRequest struct {
	WriteOptions
	// URL under which the credential is stored.
	URL string `query:"url" json:"-"`
}
