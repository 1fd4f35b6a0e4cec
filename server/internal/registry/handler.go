package registry

import (
	"encoding/json"
	"errors"
	"io"
	"mime"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/audit"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/rest"
	"github.com/distribution/distribution/v3/registry/api/errcode"
)

// Handler serves the OCI distribution API under /v2/ to operators. Every request
// needs an operator token with scope deploy, because built images contain source
// code. See https://github.com/opencontainers/distribution-spec.
type Handler struct {
	s         *Service
	operators *auth.Operators
	audit     *audit.Service
}

// NewHandler returns a Handler for s.
func NewHandler(s *Service, operators *auth.Operators, auditLog *audit.Service) *Handler {
	return &Handler{s: s, operators: operators, audit: auditLog}
}

// request is a request to the OCI distribution API.
type request struct {
	*http.Request
	w          http.ResponseWriter
	repository string // empty for /v2/ and the catalog
	reference  string // last element of the path: a tag, digest or upload ID
}

// route describes the paths of one kind of resource.
type route struct {
	path     string // as in the audit log
	pattern  *regexp.Regexp
	notFound errcode.ErrorCode
	invalid  errcode.ErrorCode
	methods  methods
}

type methods map[string]func(*Handler, request) error

// routes are matched in order. A pattern's groups are the repository and the
// reference.
var routes = []route{
	{
		"/v2/", regexp.MustCompile(`^/v2/()()$`), errcode.ErrorCodeUnsupported, errcode.ErrorCodeUnsupported,
		methods{"GET": (*Handler).ping, "HEAD": (*Handler).ping},
	},
	{
		"/v2/_catalog", regexp.MustCompile(`^/v2/_catalog()()$`),
		errcode.ErrorCodeUnsupported, errcode.ErrorCodePaginationNumberInvalid,
		methods{"GET": (*Handler).listRepositories},
	},
	{
		"/v2/{name}/tags/list", regexp.MustCompile(`^/v2/(.+)/tags/list()$`),
		errcode.ErrorCodeNameUnknown, errcode.ErrorCodePaginationNumberInvalid,
		methods{"GET": (*Handler).listTags},
	},
	{
		"/v2/{name}/manifests/{reference}", regexp.MustCompile(`^/v2/(.+)/manifests/([^/@]+)$`),
		errcode.ErrorCodeManifestUnknown, errcode.ErrorCodeManifestInvalid,
		methods{
			"GET": (*Handler).getManifest, "HEAD": (*Handler).getManifest,
			"PUT": (*Handler).putManifest, "DELETE": (*Handler).deleteManifest,
		},
	},
	{
		"/v2/{name}/blobs/uploads/", regexp.MustCompile(`^/v2/(.+)/blobs/uploads/?()$`),
		errcode.ErrorCodeBlobUploadUnknown, errcode.ErrorCodeDigestInvalid,
		methods{"POST": (*Handler).startUpload},
	},
	{
		"/v2/{name}/blobs/uploads/{id}", regexp.MustCompile(`^/v2/(.+)/blobs/uploads/([^/]+)$`),
		errcode.ErrorCodeBlobUploadUnknown, errcode.ErrorCodeDigestInvalid,
		methods{
			"GET": (*Handler).getUpload, "PATCH": (*Handler).patchUpload,
			"PUT": (*Handler).finishUpload, "DELETE": (*Handler).cancelUpload,
		},
	},
	{
		"/v2/{name}/blobs/{digest}", regexp.MustCompile(`^/v2/(.+)/blobs/([^/]+)$`),
		errcode.ErrorCodeBlobUnknown, errcode.ErrorCodeDigestInvalid,
		methods{"GET": (*Handler).getBlob, "HEAD": (*Handler).getBlob},
	},
}

func matchRoute(path string) (rt route, repository, reference string) {
	for _, rt := range routes {
		if m := rt.pattern.FindStringSubmatch(path); m != nil {
			return rt, m[1], m[2]
		}
	}
	return route{path: "/v2/*", notFound: errcode.ErrorCodeUnsupported}, "", ""
}

func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Docker-Distribution-Api-Version", "registry/2.0")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	rt, repo, reference := matchRoute(r.URL.Path)
	operator, err := h.authenticate(r)
	ctx := auth.WithOperator(r.Context(), operator)
	action := audit.Action{
		ActorID: operator.ID, Actor: operator.Name, Operation: r.Method + " " + rt.path,
		Target: strings.TrimSpace(repo + " " + reference),
	}
	action.Address, _, _ = net.SplitHostPort(r.RemoteAddr) // empty if not host:port
	if err == nil {
		err = h.dispatch(rt, request{r.WithContext(h.audit.WithAction(ctx, action)), w, repo, reference})
	}
	if err == nil {
		return
	}
	// Clients routinely try without credentials, and check for missing content.
	e := api.AsError(err)
	if e.Code != api.OperatorTokenMissing && e.Code != api.NotFound && e.Code != api.RangeUnsatisfiable {
		h.audit.RecordRejection(ctx, action, e)
	}
	if e.Code.Status() >= http.StatusInternalServerError && ctx.Err() == nil {
		h.s.cfg.Log.ErrorContext(ctx, "registry request failed", "method", r.Method, "path", r.URL.Path, "err", e.Unwrap())
	}
	writeError(w, rt, e)
}

// authenticate accepts an operator token as a bearer token, or as the basic
// authentication password with any user name. It does not accept console sessions.
func (h *Handler) authenticate(r *http.Request) (auth.Operator, error) {
	_, token, _ := r.BasicAuth()
	if scheme, value, _ := strings.Cut(r.Header.Get("Authorization"), " "); strings.EqualFold(scheme, "Bearer") {
		token = value
	}
	if token = strings.TrimSpace(token); token == "" {
		return auth.Operator{}, api.Errorf(api.OperatorTokenMissing,
			"authentication required; run `docker login` with an operator token as the password")
	}
	return h.operators.AuthenticateToken(r.Context(), token)
}

// dispatch authorizes a request and calls its handler.
func (h *Handler) dispatch(rt route, r request) error {
	operator := auth.OperatorFrom(r.Context())
	if err := operator.RequireScope(api.ScopeDeploy); err != nil {
		return err
	}
	if rt.methods == nil {
		return api.Errorf(api.NotFound, "the registry has no such endpoint")
	}
	handle := rt.methods[r.Method]
	if handle == nil {
		return api.Errorf(api.MethodNotAllowed, "%s does not support method %s", rt.path, r.Method)
	}
	if r.repository != "" {
		if err := validateRepository(r.repository); err != nil {
			return api.AsError(err).WithCause(errcode.ErrorCodeNameInvalid)
		}
		if err := checkAccess(r.repository, operator.Apps); err != nil {
			return err
		}
		if err := checkWritable(r.repository); err != nil && r.Method != http.MethodGet && r.Method != http.MethodHead {
			return err
		}
	}
	return handle(h, r)
}

// writeError writes e in the format of the OCI distribution API. The cause of e
// may be an [errcode.ErrorCode] that overrides the default.
func writeError(w http.ResponseWriter, rt route, e *api.Error) {
	code, status := errcode.ErrorCodeUnknown, e.Code.Status()
	switch e.Code {
	case api.OperatorTokenMissing, api.OperatorTokenInvalid:
		code = errcode.ErrorCodeUnauthorized
		w.Header().Set("WWW-Authenticate", `Basic realm="beckon"`)
	case api.InsufficientScope:
		code = errcode.ErrorCodeDenied
	case api.NotFound:
		code = rt.notFound
	case api.Invalid:
		code, status = rt.invalid, http.StatusBadRequest
	case api.MethodNotAllowed:
		code = errcode.ErrorCodeUnsupported
	case api.TooLarge:
		code = errcode.ErrorCodeSizeInvalid
	case api.RangeUnsatisfiable:
		code = errcode.ErrorCodeRangeInvalid
	case api.Unavailable:
		code = errcode.ErrorCodeUnavailable
	default:
	}
	if specific, ok := errors.AsType[errcode.ErrorCode](e.Unwrap()); ok {
		code = specific
	}
	writeJSON(w, status, errcode.Errors{code.WithMessage(e.Detail)})
}

func writeJSON(w http.ResponseWriter, status int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(v) // fails only if the client disconnected
}

func (h *Handler) ping(r request) error {
	writeJSON(r.w, http.StatusOK, struct{}{})
	return nil
}

func (h *Handler) listRepositories(r request) error {
	all, err := h.s.listRepositories(r.Context(), "")
	if err != nil {
		return err
	}
	repos, err := r.paginate(allowedRepositories(r.Context(), all))
	if err == nil {
		writeJSON(r.w, http.StatusOK, map[string]any{"repositories": repos})
	}
	return err
}

func (h *Handler) listTags(r request) error {
	tags, err := h.s.listTags(r.Context(), r.repository)
	if err != nil {
		return err
	}
	if tags, err = r.paginate(tags); err == nil {
		writeJSON(r.w, http.StatusOK, map[string]any{"name": r.repository, "tags": tags})
	}
	return err
}

// paginate applies the parameters "last" and "n" to sorted names, and sets the
// Link header if names remain. The result is not nil.
func (r request) paginate(names []string) ([]string, error) {
	query := r.URL.Query()
	names = slices.DeleteFunc(append([]string{}, names...), func(name string) bool { return name <= query.Get("last") })
	if !query.Has("n") {
		return names, nil
	}
	n, err := strconv.Atoi(query.Get("n"))
	if err != nil || n < 0 {
		return nil, api.Errorf(api.Invalid, `query parameter "n" must be a non-negative integer`)
	}
	if n > 0 && n < len(names) {
		next := url.Values{"n": {strconv.Itoa(n)}, "last": {names[n-1]}}
		r.w.Header().Set("Link", "<"+r.URL.Path+"?"+next.Encode()+`>; rel="next"`)
	}
	return names[:min(n, len(names))], nil
}

// imageReference returns the reference that a manifest request names.
func (r request) imageReference() string {
	if strings.Contains(r.reference, ":") {
		return api.InternalImage(r.repository, r.reference)
	}
	return api.RegistryHost + "/" + r.repository + ":" + r.reference
}

// getManifest reports an incomplete image as missing, so that a push repairs it.
func (h *Handler) getManifest(r request) error {
	m, err := h.s.Resolve(r.Context(), r.imageReference(), Access{})
	if err != nil {
		return err
	}
	content, err := h.s.readManifest(r.Context(), m.Digest)
	if errors.Is(err, errMissing) {
		return notFound(imageName{repository: m.Repository, digest: m.Digest})
	}
	if err != nil {
		return storageError(err)
	}
	r.w.Header().Set("Content-Type", m.MediaType)
	r.w.Header().Set("Content-Length", strconv.Itoa(len(content)))
	r.w.Header().Set("Docker-Content-Digest", m.Digest)
	_, _ = r.w.Write(content) // discarded for HEAD; fails only if the client disconnected
	return nil
}

func (h *Handler) getBlob(r request) error {
	size, ok, err := h.s.useBlob(r.Context(), r.repository, r.reference)
	if err != nil {
		return err
	}
	var content io.ReadSeekCloser
	if ok {
		content, err = h.s.openBlob(r.Context(), r.reference, size)
	}
	if !ok || errors.Is(err, errMissing) {
		return api.Errorf(api.NotFound, "repository %s has no blob %s", r.repository, r.reference)
	}
	if err != nil {
		return storageError(err)
	}
	defer content.Close()
	r.w.Header().Set("Docker-Content-Digest", r.reference)
	return rest.ServeContent(r.w, r.Request, `"`+r.reference+`"`, size, content)
}

func (h *Handler) putManifest(r request) error {
	name, err := parseName(r.imageReference())
	if err != nil {
		return err
	}
	content, err := io.ReadAll(io.LimitReader(r.body(), maxManifestBytes+1))
	if err != nil {
		return err
	}
	mediaType, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type")) // inferred if empty
	m, err := h.s.push(r.Context(), name, mediaType, content)
	if err != nil {
		return err
	}
	r.created("manifests", m.Digest)
	return nil
}

func (h *Handler) deleteManifest(r request) error {
	_, err := h.s.Delete(r.Context(), api.DeleteImageRequest{Reference: r.imageReference()})
	if err == nil {
		r.w.WriteHeader(http.StatusAccepted)
	}
	return err
}

// created responds with status 201. Like every Location header of the registry, the
// URL is relative, so that it is correct behind a reverse proxy.
func (r request) created(kind, digest string) {
	r.w.Header().Set("Location", "/v2/"+r.repository+"/"+kind+"/"+digest)
	r.w.Header().Set("Docker-Content-Digest", digest)
	r.w.WriteHeader(http.StatusCreated)
}
