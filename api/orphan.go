package api

import (
	"encoding/json"
	"net/http"
	"time"
)

// UnexpectedInstance is what an agent tells of an instance of its node that the server
// does not know to be there: all that is needed to take it over.
type UnexpectedInstance struct {
	DeploymentReport
	AppID    string   `json:"app_id"`
	App      string   `json:"app"` // its name
	Revision int64    `json:"revision" limit:"1..1000000000"`
	Spec     *AppSpec `json:"spec,omitempty"` // as it was deployed, without the values of secret sets; absent where nobody knows it any more
}

// MaxOrphans bounds what is kept of one node, whoever is root there.
const MaxOrphans = 100

// Validate names what is missing or malformed.
func (f UnexpectedInstance) Validate() error {
	if err := f.DeploymentReport.Validate(); err != nil {
		return err
	}
	if !nameOf(f.DeploymentID, 64) {
		return Errorf(Invalid, "deployment_id is required")
	}
	if ValidName(f.AppID) {
		return Errorf(Invalid, "app_id is an id, and no name")
	}
	if f.Revision < 1 || f.Revision > 1e9 {
		return Errorf(Invalid, "revision must be 1 to 1000000000")
	}
	if err := validateApp(f.AppID, f.App); err != nil || f.Spec == nil {
		return err
	}
	if text, err := json.Marshal(f.Spec); err != nil || len(text) > MaxDocument {
		return Errorf(Invalid, "spec has more than %d bytes", MaxDocument)
	}
	return f.Spec.Validate()
}

// Orphan is an instance on a node that no deployment here stands for, as after the
// server was restored from a backup that is older. All but its node and FoundAt is
// what the node says.
type Orphan struct {
	ID       string           `json:"id"` // of its deployment
	AppID    string           `json:"app_id"`
	App      string           `json:"app"` // its name
	NodeID   string           `json:"node_id"`
	Node     string           `json:"node"` // its name
	Revision int64            `json:"revision"`
	Spec     *AppSpec         `json:"spec,omitempty"` // absent where nobody knows it any more: then it cannot be adopted
	State    DeploymentState  `json:"state"`
	Message  string           `json:"message,omitempty"` // for a person: why it is so
	Instance *RunningInstance `json:"instance,omitempty"`
	FoundAt  time.Time        `json:"found_at"`
}

// ListOrphans lists orphans, the newest deployment first.
var ListOrphans = Endpoint[ListOrphansRequest, Page[Orphan]]{Method: http.MethodGet, Path: "/api/v1/orphans", Scope: ScopeRead}

// ListOrphansRequest may name an app or a node.
type ListOrphansRequest struct {
	PageRequest
	App  string `query:"app" json:"-"`  // id or name, as the node says it
	Node string `query:"node" json:"-"` // id or name
}

// AdoptOrphan makes an orphan a deployment, of the app that it is of, which is made
// where it is not there. Nothing is restarted.
var AdoptOrphan = Endpoint[AdoptOrphanRequest, Deployment]{
	Method: http.MethodPost, Path: "/api/v1/orphans/{id}/adopt", Scope: ScopeDeploy, Errors: []Code{NotFound, NameTaken, SpecUnknown},
}

// AdoptOrphanRequest names the orphan, and may name the app.
type AdoptOrphanRequest struct {
	WriteOptions
	ID   string `path:"id" json:"-"`
	Name string `json:"name,omitempty" limit:"..40"` // of an app that is not there; the one it had unless said
}

// Validate wants a name that an app can have.
func (r AdoptOrphanRequest) Validate() error {
	if r.Name != "" && !ValidName(r.Name) {
		return Errorf(Invalid, "name: the name of an app is 1 to 40 lower-case letters, digits and -, as web-1")
	}
	return nil
}

// RemoveOrphan has the node stop an orphan and remove it, by a command like any other.
var RemoveOrphan = Endpoint[RemoveOrphanRequest, AppCommands]{
	Method: http.MethodDelete, Path: "/api/v1/orphans/{id}", Scope: ScopeDeploy, AltStatuses: []int{http.StatusAccepted}, Errors: []Code{NotFound, TierTooLow},
}

// RemoveOrphanRequest names the orphan.
type RemoveOrphanRequest struct {
	WriteOptions
	ID string `path:"id" json:"-"`
}
