package report

import (
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/app"
	"github.com/beckon-fleet/beckon/api"
)

// observedDeployment is a deployment's report together with the fields that identify
// it to a server that does not expect it.
type observedDeployment = api.UnexpectedDeployment

// serverView is the agent's copy of what the server has recorded about this node's
// deployments and volumes. The agent uses it to report only changes. The maps are
// keyed by deployment ID.
type serverView struct {
	mu     sync.Mutex
	asOf   time.Time       // server time of the last reset; zero before the first
	active map[string]bool // deployments that the server expects on this node
	// reported holds the last report of each deployment, whether expected or not.
	reported map[string]observedDeployment

	progress   map[string]string // last reported message of each deploy in progress
	progressAt time.Time         // when progress was last reported

	volumes    []api.VolumeStatus // nil if unreported
	hadVolumes bool               // an earlier report listed at least one volume
}

// reset marks everything as unreported. active lists the IDs of the deployments that
// the server expects on this node as of server time asOf.
func (v *serverView) reset(active []string, asOf time.Time) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.asOf, v.active, v.reported = asOf, map[string]bool{}, map[string]observedDeployment{}
	v.progress = map[string]string{}
	if v.hadVolumes { // otherwise a reconnecting fleet would send many empty reports
		v.volumes = nil
	}
	for _, id := range active {
		v.active[id] = true
		v.reported[id] = observedDeployment{DeploymentReport: api.DeploymentReport{DeploymentID: id}}
	}
}

func (v *serverView) timestamp() time.Time {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.asOf
}

// diff returns a report of how the observed instances differ from the view. asOf
// is the view's timestamp from before the observation. If the view has been reset
// since, the observation may be stale and the report is empty.
//
// A missing deployment is reported as removed only if the observation is complete.
func (v *serverView) diff(asOf time.Time, observed app.Observation) (r api.Report) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if asOf.IsZero() || !asOf.Equal(v.asOf) {
		return r
	}
	r.AsOf = &asOf
	add := func(deployment observedDeployment) {
		if v.active[deployment.DeploymentID] {
			r.Deployments = append(r.Deployments, deployment.DeploymentReport)
		} else if deployment.Validate() == nil { // fails if the container labels are invalid
			r.UnexpectedDeployments = append(r.UnexpectedDeployments, deployment)
		}
	}
	present := map[string]bool{}
	for _, deployment := range observed.Deployments {
		present[deployment.DeploymentID] = true
		last := v.reported[deployment.DeploymentID]
		if deployment.State != "" && !reflect.DeepEqual(last.DeploymentReport, deployment.DeploymentReport) {
			add(deployment)
		}
	}
	for id, deployment := range v.reported {
		if observed.Complete && !present[id] {
			deployment.State, deployment.Instances, deployment.RecoveryData = api.DeploymentRemoved, nil, nil
			deployment.Message = "the deployment no longer exists on the node"
			add(deployment)
		}
	}
	for _, d := range observed.Progress {
		if v.progress[d.DeploymentID] != d.Message && time.Since(v.progressAt) >= progressInterval {
			r.Deployments = append(r.Deployments, d)
		}
	}
	budget := maxReportBytes
	if volumes := takeWithinBudget(observed.Volumes, maxVolumes, &budget); !reflect.DeepEqual(volumes, v.volumes) {
		r.Volumes = volumes
	}
	return r
}

// markReported updates the view with a report that was sent to the server. It does
// nothing if the view was reset after the report was created.
func (v *serverView) markReported(r api.Report) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if r.AsOf == nil || !r.AsOf.Equal(v.asOf) {
		return
	}
	if r.Volumes != nil {
		v.volumes, v.hadVolumes = r.Volumes, v.hadVolumes || len(r.Volumes) > 0
	}
	deployments := slices.Clone(r.UnexpectedDeployments)
	for _, d := range r.Deployments {
		if d.State == api.DeploymentStarting {
			v.progress[d.DeploymentID], v.progressAt = d.Message, time.Now()
			continue
		}
		deployments = append(deployments, observedDeployment{DeploymentReport: d})
	}
	for _, deployment := range deployments {
		v.reported[deployment.DeploymentID] = deployment
		if deployment.State == api.DeploymentRemoved {
			delete(v.active, deployment.DeploymentID)
			delete(v.reported, deployment.DeploymentID)
		}
	}
}
