package api

import (
	"cmp"
	"net/http"
	"reflect"
	"slices"
	"strings"
)

// A Call is an Endpoint or a Raw whose types are known at run time only: what
// documents, routes and completeness tests walk.
type AnyEndpoint interface{ Describe() EndpointInfo }

// EndpointInfo is what a Call is. Request is nil for a Raw, and Answer too where
// it is no JSON; Params are what a Raw reads beside its body, or nil.
type EndpointInfo struct {
	Method, Path        string
	Status              int   // of success
	AltStatuses         []int // the other statuses of success
	Request, Response   reflect.Type
	Params              reflect.Type
	Ranges              bool
	RequestContentType  string   // content type of the request's body; "" for none
	ContentType         string   // of success
	AltContentTypes     []string // what a caller may accept instead
	Scope               Scope    // that the token of an operator needs
	Public, AnyProtocol bool
	AllowUnapproved     bool
	Errors              []Code // what the call declares; Codes says all
}

// Describe says what e is.
func (e Endpoint[Req, Res]) Describe() EndpointInfo {
	d := EndpointInfo{
		Method: e.Method, Path: e.Path, Status: cmp.Or(e.Status, http.StatusOK), AltStatuses: e.AltStatuses,
		Request: reflect.TypeFor[Req](), Response: reflect.TypeFor[Res](), ContentType: "application/json", AltContentTypes: e.AltContentTypes,
		Scope: e.Scope, Public: e.Public, AnyProtocol: e.AnyProtocol, AllowUnapproved: e.AllowUnapproved, Errors: e.Errors,
	}
	if e.HasBody() {
		d.RequestContentType = "application/json"
	}
	return d
}

// Describe says what r is.
func (r RawEndpoint) Describe() EndpointInfo {
	return EndpointInfo{
		Method: r.Method, Path: r.Path, Status: cmp.Or(r.Status, http.StatusOK), AltStatuses: r.AltStatuses, Response: reflect.TypeOf(r.Response),
		Params: reflect.TypeOf(r.Params), Ranges: r.Ranges,
		RequestContentType: r.RequestContentType, ContentType: r.ContentType, AltContentTypes: r.AltContentTypes, Scope: r.Scope, Public: r.Public, AllowUnapproved: r.AllowUnapproved, Errors: r.Errors,
	}
}

// Codes is every code that may answer the call, in the order of statuses: what
// it declares, and what comes with the way it is called. The latter is said
// here and nowhere else.
func (d EndpointInfo) Codes() []Code {
	agent := strings.HasPrefix(d.Path, "/agent/")
	codes := append([]Code{Internal}, d.Errors...)
	if agent || d.Request != nil || d.Params != nil { // a header or a member
		codes = append(codes, Invalid)
	}
	if d.Ranges && d.Method == http.MethodGet { // for others RFC 9110 knows no ranges
		codes = append(codes, RangeUnsatisfiable)
	}
	if d.RequestContentType == "application/json" { // a body that is read as a whole
		codes = append(codes, TooLarge, EncodingUnsupported)
	}
	if !d.Public { // who calls is looked up in the database
		codes = append(codes, Unavailable, StorageFull)
	}
	switch {
	case d.Public:
	case agent:
		codes = append(codes, CertificateMissing, CertificateInvalid, CertificateExpired, ClockSkew, NodeUnknown, NodeRevoked)
		codes = append(codes, SignatureInvalid, StaleSignature, Replayed, SigningNotAllowed)
	default:
		codes = append(codes, OperatorTokenMissing, OperatorTokenInvalid)
	}
	if d.Scope != "" && d.Scope != ScopeRead { // which every token has
		codes = append(codes, InsufficientScope)
	}
	if agent && !d.AnyProtocol {
		codes = append(codes, UpgradeRequired)
	}
	if agent && !d.AnyProtocol && !d.Public {
		codes = append(codes, DuplicateIdentity)
	}
	if agent && !d.Public && !d.AllowUnapproved {
		codes = append(codes, AwaitingApproval)
	}
	if d.takesKey() {
		codes = append(codes, IdempotencyKeyReused, IdempotencyKeyInUse, Conflict)
	}
	slices.SortFunc(codes, func(a, b Code) int { return cmp.Or(cmp.Compare(a.Status(), b.Status()), cmp.Compare(a, b)) })
	return slices.Compact(codes)
}

// takesKey reports whether a request may carry an Idempotency-Key.
func (d EndpointInfo) takesKey() (takes bool) {
	if d.Request == nil {
		return false
	}
	eachParam(reflect.New(d.Request).Elem(), func(_, name string, _ reflect.Value) error {
		takes = takes || name == HeaderIdempotencyKey
		return nil
	})
	return takes
}

// AgentEndpoints is every call an agent may make.
var AgentEndpoints = []AnyEndpoint{
	GetTrust, Join, Renew, Leave,
	Heartbeat, GetCursors, Stream,
	ProbeStream, PostDiagnosis,
	GetConfig, FetchCommands, Ack, PostResult, PostReport,
	GetSecrets, PostSecretReads,
	GetAccess, PostAccessLog,
	ListLogLeases, PostLog,
	GetFile, HeadFile,
}

// OperatorEndpoints is every call an operator may make.
var OperatorEndpoints = []AnyEndpoint{
	Healthz, Readyz, GetStatus, GetMetrics,
	GetCA, StageCA, FinishCA,
	CreateJoinToken, ListJoinTokens, RevokeJoinToken,
	ListNodes, GetNode, GetDiagnosis, ApproveNode, AllowSigned, RevokeNode, PutNodeSettings,
	GetSettings, PutSettings,
	PutApp, ListApps, GetApp, DeleteApp, RestartApp, StopApp, DeployApp, RollbackApp, GetAppLogs,
	PutFile, ListFiles, DeleteFile,
	SetSecret, ListSecrets, GetSecret, DeleteSecret, RekeySecrets,
	CreateGrant, ListGrants, RevokeGrant, ListAccessLog,
	ListDeployments, GetDeployment,
	ListOrphans, AdoptOrphan, RemoveOrphan,
	SendCommand, ListCommands, GetCommand, CancelCommand, AbandonCommand,
	CreateBatch, ListBatches, GetBatch, ResumeBatch, CancelBatch,
	ListEvents, ListAudit,
	CreateOperatorToken, ListOperatorTokens, RevokeOperatorToken,
}
