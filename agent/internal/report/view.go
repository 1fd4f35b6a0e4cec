package report

import (
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// serverView tracks what the server knows about the node's deployments. The maps
// are keyed by deployment ID.
type serverView struct {
	mu       sync.Mutex
	asOf     time.Time       // server time of the last reset; zero before the first
	active   map[string]bool // deployments that the server expects on this node
	reported map[string]api.UnexpectedDeployment
}

// reset marks every deployment as unreported. It retains each one's instance, so
// that diff can tell whether its runtime is merely unavailable.
func (v *serverView) reset(active []string, asOf time.Time) {
	v.mu.Lock()
	defer v.mu.Unlock()
	prev := v.reported
	v.asOf, v.active, v.reported = asOf, map[string]bool{}, map[string]api.UnexpectedDeployment{}
	for _, id := range active {
		v.active[id] = true
		v.reported[id] = api.UnexpectedDeployment{
			DeploymentReport: api.DeploymentReport{DeploymentID: id, Instance: prev[id].Instance},
		}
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
// A missing instance is reported as removed only if its runtime responded and the
// dispatcher is idle. A running command reports its own changes in its result.
func (v *serverView) diff(
	asOf time.Time, observed []api.UnexpectedDeployment, unavailable map[api.Runtime]error, idle bool,
) (r api.Report) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if asOf.IsZero() || !asOf.Equal(v.asOf) {
		return r
	}
	r.AsOf = &asOf
	add := func(inst api.UnexpectedDeployment) {
		if v.active[inst.DeploymentID] {
			r.Deployments = append(r.Deployments, inst.DeploymentReport)
		} else if inst.Validate() == nil { // skip instances with corrupt labels
			r.UnexpectedDeployments = append(r.UnexpectedDeployments, inst)
		}
	}
	present := map[string]bool{}
	for _, inst := range observed {
		present[inst.DeploymentID] = true
		last := v.reported[inst.DeploymentID]
		if inst.State != "" && !reflect.DeepEqual(last.DeploymentReport, inst.DeploymentReport) {
			add(inst)
		}
	}
	for id, inst := range v.reported {
		unknown := len(unavailable) > 0 && (inst.Instance == nil || unavailable[inst.Instance.Runtime] != nil)
		if idle && !present[id] && !unknown {
			inst.State, inst.Instance = api.DeploymentRemoved, nil
			inst.Message = "the instance no longer exists on the node"
			add(inst)
		}
	}
	return r
}

// markReported applies a sent report, unless the view has been reset since.
func (v *serverView) markReported(r api.Report) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if r.AsOf == nil || !r.AsOf.Equal(v.asOf) {
		return
	}
	instances := slices.Clone(r.UnexpectedDeployments)
	for _, d := range r.Deployments {
		instances = append(instances, api.UnexpectedDeployment{DeploymentReport: d})
	}
	for _, inst := range instances {
		v.reported[inst.DeploymentID] = inst
		if inst.State == api.DeploymentRemoved {
			delete(v.active, inst.DeploymentID)
			delete(v.reported, inst.DeploymentID)
		}
	}
}
