package api

import (
	"encoding/json"
	"reflect"
	"time"
)

// A Kind describes a type of command with payload P and result R. Its fields
// are unexported so that only this package can define kinds.
type Kind[P Payload, R any] struct {
	name       string
	tier       Tier
	timeout    time.Duration
	recovery   RecoveryPolicy
	lane       func(P) string // names the queue; see [Kind.Lane]
	supersedes bool
	serverOnly bool                        // operators cannot send it directly
	waitsFor   func(P) string              // optional; see [Kind.WaitsFor]
	preempts   func(P) bool                // optional; see [Kind.Preempts]
	requires   func(P) Requirements        // optional; may raise, but not lower, the required tier
	checkJSON  func(json.RawMessage) error // optional; an additional check in Parse
}

// A Payload is the input of a command. The server and the agent each validate
// it, because neither trusts the other.
type Payload interface{ Validate() error }

// A Tier is a privilege level that limits what the server may do on a node.
// Each tier includes the lower ones.
type Tier int

// Tiers, in increasing order of privilege. See PROTOCOL.md, "Tiers".
const (
	TierObserve Tier = iota // read-only access
	TierOperate             // start, stop and restart apps
	TierDeploy              // deploy and remove apps
	TierManage              // manage the node itself, and deploy apps with host access
)

// RecoveryPolicy determines how an agent handles a command that was interrupted
// by a crash.
type RecoveryPolicy string

// Recovery policies. See PROTOCOL.md, "Crash recovery".
const (
	RecoveryRerun RecoveryPolicy = "rerun" // the command is idempotent; run it again
	RecoveryProbe RecoveryPolicy = "probe" // check whether it took effect before rerunning
	RecoveryNone  RecoveryPolicy = "none"  // report the outcome as unknown
)

// AnyKind is a [Kind] without its type parameters, for code that selects a kind
// at run time.
type AnyKind interface {
	Name() string
	Tier() Tier
	Requirements(payload json.RawMessage) Requirements
	Timeout() time.Duration
	RecoveryPolicy() RecoveryPolicy
	Supersedes() bool
	ServerOnly() bool
	Types() (payload, result reflect.Type)
	// Check validates an operator-supplied payload. See [Kind.Check].
	Check(payload json.RawMessage) error
	sealed()
}

// Kinds lists all command kinds.
var Kinds = []AnyKind{
	Deploy,
	Start,
	Restart,
	Stop,
	Remove,
	RemoveVolume,
	Diagnostics,
	SyncRoutes,
	DBProvision, DBStop, DBRemove, DBBackup, DBRestore, DBVerify, DBImport, DBExport, DBPurge,
	VolumeBackup, VolumeRestore, VolumeVerify,
	UploadBackup, PruneBackups,
	BuildImage,
}

// LookupKind returns the kind with the given name, or an [Invalid] error.
func LookupKind(name string) (AnyKind, error) {
	for _, k := range Kinds {
		if k.Name() == name {
			return k, nil
		}
	}
	return nil, Errorf(Invalid, `unknown command kind %q; see PROTOCOL.md, "Command kinds"`, name)
}

// Name returns the kind's wire name.
func (k Kind[P, R]) Name() string { return k.name }

// Tier returns the lowest tier that can run a command of this kind. A payload
// may need a higher one; see [Kind.Requirements].
func (k Kind[P, R]) Tier() Tier { return k.tier }

// Requirements returns what a node needs to run a command with the payload. For
// a malformed payload, which [Kind.Parse] rejects, that is only the kind's tier.
func (k Kind[P, R]) Requirements(payload json.RawMessage) (r Requirements) {
	var p P
	if k.requires != nil && Unmarshal(payload, &p) == nil {
		r = k.requires(p)
	}
	r.Tier = max(r.Tier, k.tier)
	return r
}

// Timeout returns the maximum execution time.
func (k Kind[P, R]) Timeout() time.Duration { return k.timeout }

// RecoveryPolicy returns how the command is handled after an agent crash.
func (k Kind[P, R]) RecoveryPolicy() RecoveryPolicy { return k.recovery }

// Supersedes reports whether a new command replaces older ones of the same kind
// that are waiting in the same queue. See [Kind.Lane].
func (k Kind[P, R]) Supersedes() bool { return k.supersedes }

// Preempts reports whether a command with payload p interrupts earlier commands
// in its queue that are still preparing, such as a deploy that is pulling images.
func (k Kind[P, R]) Preempts(p P) bool { return k.supersedes || k.preempts != nil && k.preempts(p) }

// Types returns the payload type P and the result type R.
func (k Kind[P, R]) Types() (payload, result reflect.Type) {
	return reflect.TypeFor[P](), reflect.TypeFor[R]()
}

// Lane returns the name of the agent's queue for a command with payload p.
// Commands in one queue run sequentially; different queues run concurrently.
func (k Kind[P, R]) Lane(p P) string { return k.lane(p) }

// WaitsFor returns the name of another queue whose earlier commands must finish
// before a command with payload p starts, or "" if there is none.
func (k Kind[P, R]) WaitsFor(p P) string {
	if k.waitsFor == nil {
		return ""
	}
	return k.waitsFor(p)
}

// ServerOnly reports whether the server queues commands of this kind only for its
// own purposes, such as an [Operation]. Operators cannot send them directly.
func (k Kind[P, R]) ServerOnly() bool { return k.serverOnly }

func (k Kind[P, R]) sealed() {}

// Check validates an operator-supplied payload. Unlike [Kind.Parse], it rejects
// unknown fields in order to catch typos.
func (k Kind[P, R]) Check(payload json.RawMessage) error {
	var p P
	if err := UnmarshalStrict(payload, &p); err != nil {
		return k.payloadError(err)
	}
	return p.Validate()
}

// payloadError describes a decoding error in terms of the payload's JSON fields.
func (k Kind[P, R]) payloadError(err error) error {
	return Errorf(Invalid, "invalid %s payload: %s", k.name, jsonError(err).Detail)
}

// Parse decodes a payload with [Unmarshal] and validates it. It ignores unknown
// fields, which a newer server may send, except in an [AppSpec]. Errors have
// the code [Invalid].
func (k Kind[P, R]) Parse(payload json.RawMessage) (p P, err error) {
	if err := Unmarshal(payload, &p); err != nil {
		return p, k.payloadError(err)
	}
	if k.checkJSON != nil {
		if err := k.checkJSON(payload); err != nil {
			return p, k.payloadError(err)
		}
	}
	err = p.Validate()
	return p, err
}
