package api

import (
	"cmp"
	"net/http"
	"reflect"
	"slices"
	"strings"
)

// AnyEndpoint is implemented by [Endpoint] and [RawEndpoint], for code that
// iterates over endpoints, such as the OpenAPI generator.
type AnyEndpoint interface{ Describe() EndpointInfo }

// EndpointInfo is the run-time description of an endpoint. Its fields mirror
// those of [Endpoint] and [RawEndpoint]. Request and Response are nil for
// bodies that are not JSON, and Params is set only for raw endpoints.
type EndpointInfo struct {
	Method, Path                    string
	Status                          int
	AltStatuses                     []int
	Request, Response               reflect.Type
	Params                          reflect.Type
	Ranges                          bool
	RequestContentType              string
	RequiresBody                    bool
	ContentType                     string
	AltContentTypes                 []string
	Scope                           Scope
	AllowAppLimitedTokens, ReadOnly bool
	Public, AnyProtocol             bool
	AllowUnapproved                 bool
	Callers                         Callers
	Errors                          []Code
}

// Describe implements [AnyEndpoint].
func (e Endpoint[Req, Res]) Describe() EndpointInfo {
	info := EndpointInfo{
		Method:                e.Method,
		Path:                  e.Path,
		Status:                cmp.Or(e.Status, http.StatusOK),
		AltStatuses:           e.AltStatuses,
		Request:               reflect.TypeFor[Req](),
		Response:              reflect.TypeFor[Res](),
		ContentType:           "application/json",
		AltContentTypes:       e.AltContentTypes,
		Scope:                 e.Scope,
		AllowAppLimitedTokens: e.AllowAppLimitedTokens,
		ReadOnly:              e.ReadOnly || e.Method == http.MethodGet,
		Public:                e.Public,
		AnyProtocol:           e.AnyProtocol,
		AllowUnapproved:       e.AllowUnapproved,
		Callers:               e.Callers,
		Errors:                e.Errors,
	}
	if e.HasBody() {
		info.RequestContentType, info.RequiresBody = "application/json", e.RequiresBody()
	}
	return info
}

// Describe implements [AnyEndpoint].
func (r RawEndpoint) Describe() EndpointInfo {
	return EndpointInfo{
		Method:                r.Method,
		Path:                  r.Path,
		Status:                cmp.Or(r.Status, http.StatusOK),
		AltStatuses:           r.AltStatuses,
		Response:              reflect.TypeOf(r.Response),
		Params:                reflect.TypeOf(r.Params),
		Ranges:                r.Ranges,
		RequestContentType:    r.RequestContentType,
		ContentType:           r.ContentType,
		AltContentTypes:       r.AltContentTypes,
		Scope:                 r.Scope,
		AllowAppLimitedTokens: r.AllowAppLimitedTokens,
		ReadOnly:              r.Method == http.MethodGet || r.Method == http.MethodHead,
		Public:                r.Public,
		AllowUnapproved:       r.AllowUnapproved,
		Callers:               r.Callers,
		Errors:                r.Errors,
	}
}

// Codes returns every error code that the endpoint may return, sorted by HTTP
// status. It combines the endpoint-specific codes with those implied by its
// authentication, parameters and body.
func (e EndpointInfo) Codes() []Code {
	agent := strings.HasPrefix(e.Path, "/agent/")
	codes := append([]Code{Internal}, e.Errors...)
	if agent || e.Request != nil || e.Params != nil { // there is input to validate
		codes = append(codes, Invalid)
	}
	if e.Ranges && e.Method == http.MethodGet { // RFC 9110 defines ranges only for GET
		codes = append(codes, RangeUnsatisfiable)
	}
	if e.RequestContentType == "application/json" { // JSON bodies are size-limited and may be compressed
		codes = append(codes, TooLarge, EncodingUnsupported)
	}
	if !e.Public { // authentication queries the database
		codes = append(codes, Unavailable, StorageFull)
	}
	if !e.Public || agent && e.ContentType == "application/json" { // subject to load shedding
		codes = append(codes, Overloaded)
	}
	switch {
	case e.Public:
	case agent:
		codes = append(codes, CertificateMissing, CertificateInvalid,
			CertificateExpired, ClockSkew, NodeUnknown, NodeRevoked)
		codes = append(codes, SignatureInvalid, StaleSignature, Replayed, SigningNotAllowed)
	default:
		codes = append(codes, OperatorTokenMissing, OperatorTokenInvalid)
	}
	if e.Scope != "" { // even reads fail if the token is limited to other apps
		codes = append(codes, InsufficientScope)
	}
	if agent && !e.AnyProtocol {
		codes = append(codes, UpgradeRequired)
	}
	if agent && !e.AnyProtocol && !e.Public {
		codes = append(codes, DuplicateIdentity)
	}
	if agent && !e.Public && !e.AllowUnapproved {
		codes = append(codes, AwaitingApproval)
	}
	if agent && !e.Public && e.Callers != AnyNode {
		codes = append(codes, WrongNodeKind)
	}
	if e.acceptsIdempotencyKey() {
		codes = append(codes, IdempotencyKeyReused, IdempotencyKeyInUse, Conflict)
	}
	slices.SortFunc(codes, func(a, b Code) int {
		return cmp.Or(cmp.Compare(a.Status(), b.Status()), cmp.Compare(a, b))
	})
	return slices.Compact(codes)
}

// acceptsIdempotencyKey reports whether requests may carry an Idempotency-Key
// header.
func (e EndpointInfo) acceptsIdempotencyKey() (accepts bool) {
	if e.Request == nil {
		return false
	}
	eachParam(reflect.New(e.Request).Elem(), func(_, name string, _ reflect.Value) error {
		accepts = accepts || name == HeaderIdempotencyKey
		return nil
	})
	return accepts
}

// AgentEndpoints lists the endpoints of the agent API.
var AgentEndpoints = []AnyEndpoint{
	GetTrust, Join, Renew, Leave,
	Heartbeat, GetCursors, Stream,
	ProbeStream, PostDiagnosis,
	GetConfig, FetchCommands, Ack, PostResult, PostReport,
	GetSecrets, PostSecretReads,
	GetAccess, PostAccessLog,
	GetRoutes, PostIngressReport,
	GetPeers, PostMeshReport,
	GetUpgrade, PostUpgradeReport, GetPublicFile,
	PostDatabaseReport,
	ListLogLeases, PostLog,
	GetFile, HeadFile,
	GetUpload, PutUploadChunk, GetDownload,
	GetRegistry, GetBlob,
	PostBuildLog, ResolveBaseImage, GetBuildBlob, PutBuildBlob, PutBuildManifest,
	BeginSnapshot, PutSnapshotChunk, CommitSnapshot, PostInventoryDelta, PutInventoryStatus,
}

// OperatorEndpoints lists the endpoints of the operator API.
var OperatorEndpoints = []AnyEndpoint{
	Healthz, Readyz, GetStatus, GetMetrics, ListServers,
	GetCA, StageCA, FinishCA,
	CreateJoinToken, ListJoinTokens, RevokeJoinToken,
	ListNodes, GetNode, GetDiagnosis, ApproveNode, AllowSigned, RevokeNode, PutNodeSettings,
	UpdateNode, DeleteNode,
	ListClusters, GetCluster, UpdateCluster, ListClusterResources,
	GetNodeMetrics, GetAppMetrics, GetAppTraffic,
	GetSettings, PutSettings,
	PutApp, ListApps, GetApp, DeleteApp, RestartApp, StopApp, DeployApp, RollbackApp, GetAppLogs,
	StartApp, PlanApp, DiffApp, ExportApp, UpdateAppEnv, ListRevisions,
	ListRollouts, GetRollout, ListRolloutNodes, PauseRollout, ResumeRollout, CancelRollout,
	ListPlacement, ListNodeApps, GetFleet, ListDifferences, ResumeFleet,
	ListVolumes, DeleteVolume, BackupVolume, RestoreVolume,
	CreateDatabase, ListDatabases, GetDatabase, UpdateDatabase, DeleteDatabase,
	StartDatabase, StopDatabase, RotateDatabasePassword, GetDatabaseLogs,
	BackupDatabase, RestoreDatabase, ImportDatabase, ExportDatabase,
	ListBackups, GetBackup, DeleteBackup, VerifyBackup,
	PutBackupSchedule, ListBackupSchedules, RunBackupSchedule, DeleteBackupSchedule,
	ListOperations, GetOperation,
	GetNodeIngress, PutNodeIngress, ListRoutes, PutCertificate, ListCertificates, DeleteCertificate,
	GetMesh, PutMesh, ListMeshNodes, GetNodeMesh, PutNodeMesh, ListMeshTunnels,
	PutRegistryLogin, ListRegistryLogins, DeleteRegistryLogin,
	ListImages, DeleteImage, PruneImages,
	ListBuilds, GetBuild, GetBuildLog, CancelBuild, ListBuilders, GetNodeBuilder, PutNodeBuilder,
	PutGitCredential, ListGitCredentials, DeleteGitCredential,
	PutWebhook, GetWebhook, DeleteWebhook, DeliverWebhook,
	ListAlerts, ListAlertRules, UpdateAlertRule,
	PutAlertChannel, ListAlertChannels, DeleteAlertChannel, TestAlertChannel,
	PutFile, ListFiles, DeleteFile,
	AddAgentBinary, ListAgentReleases, DeleteAgentRelease, UpgradeAgents,
	CreateTransfer, GetTransfer, DeleteTransfer, PutTransferContent, GetTransferContent,
	SetSecret, ListSecrets, GetSecret, DeleteSecret, RekeySecrets,
	CreateGrant, ListGrants, RevokeGrant, ListAccessLog,
	ListDeployments, GetDeployment,
	ListOrphans, AdoptOrphan, RemoveOrphan,
	SendCommand, ListCommands, GetCommand, CancelCommand, AbandonCommand,
	CreateBatch, ListBatches, GetBatch, ResumeBatch, CancelBatch,
	ListEvents, ListAudit,
	CreateOperatorToken, ListOperatorTokens, RevokeOperatorToken,
	GetIdentity, CreateSignInLink, ListSessions, RevokeSession,
}
