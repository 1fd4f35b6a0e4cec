package console

import (
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/console/form"
	"github.com/beckon-fleet/beckon/server/internal/kubeformat"
)

func loadClusters(r *request) api.Page[api.Cluster] {
	req := api.ListClustersRequest{PageRequest: r.pageRequest(), Joined: r.FormValue("show") != "all"}
	return get(r, api.ListClusters, req)
}

// clusterHeader is the data that all tabs of a cluster share.
type clusterHeader struct{ Cluster api.Cluster }

func loadClusterHeader(r *request) clusterHeader {
	return clusterHeader{get(r, api.GetCluster, api.ClusterRequest{Cluster: r.PathValue("cluster")})}
}

type clusterPage struct {
	clusterHeader
	Node       api.Node
	Collectors []collectorRow
	Events     []api.Event
}

type collectorRow struct {
	api.CollectorStatus
	Counts []link // resource count per kind, linked to the list of resources
}

func loadCluster(r *request) clusterPage {
	p := clusterPage{clusterHeader: loadClusterHeader(r)}
	c := p.Cluster
	p.Node = get(r, api.GetNode, api.NodeRequest{Node: c.ID})
	p.Events = get(r, api.ListEvents, api.ListEventsRequest{
		PageRequest: api.PageRequest{Limit: overviewRows}, NewestFirst: true, Node: c.ID,
	}).Items
	resources := "/clusters/" + url.PathEscape(r.PathValue("cluster")) + "/resources?kind="
	for _, collector := range c.Inventory.Collectors {
		row := collectorRow{CollectorStatus: collector}
		for _, info := range api.KubeKinds() {
			if n := c.Inventory.Counts[info.Kind]; n > 0 && info.Collector == collector.Name {
				row.Counts = append(row.Counts,
					link{Label: kubeformat.Count(n, info.Kind), URL: resources + string(info.Kind)})
			}
		}
		p.Collectors = append(p.Collectors, row)
	}
	return p
}

type clusterSettingsPage struct {
	clusterHeader
	Node api.Node
}

func loadClusterSettings(r *request) clusterSettingsPage {
	h := loadClusterHeader(r)
	return clusterSettingsPage{h, get(r, api.GetNode, api.NodeRequest{Node: h.Cluster.ID})}
}

type clusterResourcesPage struct {
	clusterHeader
	Kind         api.KubeKind // empty for all kinds
	KindFilter   form.Field
	HasNamespace bool
	Columns      []string
	Resources    api.Page[api.KubeResource]
	NotCollected string // why the inventory scope excludes the selected resources
}

func loadClusterResources(r *request) clusterResourcesPage {
	p := clusterResourcesPage{clusterHeader: loadClusterHeader(r)}
	if name := r.FormValue("kind"); name != "" && r.err == nil {
		p.Kind, r.err = api.ParseKubeKind(name)
	}
	namespace := r.filter("namespace")
	p.Resources = get(r, api.ListClusterResources, api.ListClusterResourcesRequest{
		PageRequest: r.pageRequest(), Cluster: p.Cluster.ID,
		Kind: string(p.Kind), Namespace: namespace, Search: r.filter("q"),
	})
	p.KindFilter = form.Field{Name: "kind", Label: "All kinds", Value: string(p.Kind)}
	for _, info := range api.KubeKinds() {
		p.KindFilter.Options = append(p.KindFilter.Options, form.Options(string(info.Kind), string(info.Kind))...)
	}
	p.HasNamespace, p.Columns = kubeformat.HasNamespace(p.Kind), kubeformat.Columns(p.Kind)
	if p.Cluster.Status != api.StatusPending {
		p.NotCollected, _ = kubeformat.NotCollected(p.Cluster, p.Kind, namespace)
	}
	return p
}

func clusterStatus(c api.Cluster) status {
	return nodeStatus(api.Node{Status: c.Status, Presence: c.Presence})
}

// resourceStatus classifies [api.KubeResource.Status], which is displayed as kubectl
// shows it.
func resourceStatus(text string) status {
	switch strings.TrimPrefix(text, "Init:") {
	case "Running", "Ready", "Active", "Bound":
		return status{severityOK, text}
	case "Pending", "ContainerCreating", "PodInitializing", "Terminating", "SchedulingGated":
		return status{severityPending, text}
	case "Ready,SchedulingDisabled":
		return status{severityWarning, text}
	case "Succeeded", "Completed", "Complete", "Suspended":
		return status{severityInactive, text}
	case "Failed", "Error", "NotReady", "NotReady,SchedulingDisabled", "Lost", "Evicted", "OOMKilled",
		"CrashLoopBackOff", "ImagePullBackOff", "ErrImagePull", "CreateContainerConfigError":
		return status{severityError, text}
	}
	return status{severityUnknown, text}
}

// staleClusters lists the online clusters whose inventory is out of date. Offline
// clusters are omitted, because the overview already counts them as offline nodes.
func staleClusters(r *request) (items []attentionItem) {
	for _, c := range get(r, api.ListClusters, api.ListClustersRequest{Joined: true}).Items {
		if c.Status == api.StatusActive && c.Presence == api.Online && c.Inventory.State == api.InventoryStale {
			s := status{severityWarning, "The inventory of " + c.Name + " is stale"}
			items = append(items, attentionItem{s, upperFirst(c.Inventory.Reason), "/clusters/" + c.Name})
		}
	}
	return items
}

func loadConnectCluster(r *request) dialog {
	r.require(api.CreateJoinToken)
	return clusterActions["cluster/connect"].dialog(r, "/actions/cluster/connect")
}

// kubeTiers lists the access tiers up to highest.
func kubeTiers(highest int) (options []form.Option) {
	for tier := range highest + 1 {
		options = append(options, form.Option{Value: strconv.Itoa(tier), Label: kubeformat.Tier(tier)})
	}
	return options
}

var clusterActions = map[string]anyAction{
	"cluster/connect": action[api.CreateJoinTokenRequest, api.CreatedJoinToken]{
		endpoint: api.CreateJoinToken, resultTemplate: "helm-command",
		label: "Create command", title: "Connect a cluster",
		help: "Install the agent with Helm, then approve it here. It needs only outbound HTTPS.",
		fields: []form.Field{
			{Name: "name", Label: "Name", Help: nameHelp, Required: true},
			{Name: "labels", Label: "Labels", Placeholder: "site=berlin, env=prod"},
			{
				Name: "tier", Label: "Access tier", Value: strconv.Itoa(api.KubeTierWorkloads),
				Options: kubeTiers(api.KubeTierWorkloads),
				Help:    "Every tier is read-only. None can read ConfigMaps, or any Secret but the agent's own.",
			},
			{Name: "namespace", Label: "Namespace of the agent", Placeholder: api.DefaultKubeNamespace},
			{Name: "release", Label: "Helm release", Placeholder: api.DefaultKubeRelease},
			allowSignedField,
		},
		build: func(v *form.Values) api.CreateJoinTokenRequest {
			return api.CreateJoinTokenRequest{
				Name: v.String("name"), Labels: v.Labels("labels"), AllowSigned: v.Bool("signed"),
				Kubernetes: &api.KubernetesInstall{
					Tier: v.OptionalInt("tier"), Namespace: v.String("namespace"), Release: v.String("release"),
				},
			}
		},
	},
	"cluster/reconnect": action[api.CreateJoinTokenRequest, api.CreatedJoinToken]{
		endpoint: api.CreateJoinToken, resultTemplate: "helm-command",
		label: "Reconnect", submitLabel: "Create command", title: "Reconnect $cluster",
		help:   "This creates a Helm command that gives the existing release a new join token.",
		fields: []form.Field{{Name: "labels", Label: "Labels"}, allowSignedField},
		prepare: func(r *request, d *dialog) { // the reconnected cluster does not inherit these settings
			n := get(r, api.GetNode, api.NodeRequest{Node: r.FormValue("cluster")})
			d.set("labels", n.Labels)
			d.set("signed", n.AllowSigned)
		},
		build: func(v *form.Values) api.CreateJoinTokenRequest {
			return api.CreateJoinTokenRequest{
				Replaces: v.String("cluster"), Labels: v.Labels("labels"), AllowSigned: v.Bool("signed"),
				Kubernetes: &api.KubernetesInstall{},
			}
		},
	},
	"cluster/scope": action[api.UpdateClusterRequest, api.Cluster]{
		endpoint: api.UpdateCluster, prepare: fillScope, build: parseScope, preview: previewScope,
		label: "Edit scope", submitLabel: "Save", title: "What to collect from $cluster", message: "Scope saved",
	},
}

// fillScope builds the dialog that edits which resources are collected from a cluster.
// It records the initial values in hidden fields, so that parseScope can request only
// what the user changed. A dialog that was left open then cannot undo another change.
func fillScope(r *request, d *dialog) {
	c := get(r, api.GetCluster, api.ClusterRequest{Cluster: r.FormValue("cluster")})
	tier, excluded := strconv.Itoa(c.Scope.Tier), strings.Join(c.Scope.ExcludedNamespaces, ", ")
	d.Fields = []form.Field{
		{
			Name: "tier", Label: "Access tier", Value: tier, Options: kubeTiers(c.MaxTier),
			Help: "The Helm release allows up to tier " + strconv.Itoa(c.MaxTier) + " (access.tier).",
		},
		{
			Name: "excluded", Label: "Excluded namespaces", Value: excluded, Placeholder: "None",
			Help: "Separated by commas.",
		},
		{Name: "initial_tier", Type: "hidden", Value: tier},
		{Name: "initial_excluded", Type: "hidden", Value: excluded},
	}
	for _, collector := range api.Collectors() {
		name, enabled := string(collector), strconv.FormatBool(!slices.Contains(c.Scope.PausedCollectors, collector))
		d.ShortFields = append(d.ShortFields,
			form.Field{Name: name, Type: "checkbox", Label: "Collect " + name, Value: enabled})
		d.Fields = append(d.Fields, form.Field{Name: "initial_" + name, Type: "hidden", Value: enabled})
	}
}

func parseScope(v *form.Values) api.UpdateClusterRequest {
	excluded, initial := v.List("excluded"), v.List("initial_excluded")
	req := api.UpdateClusterRequest{
		Cluster:           v.String("cluster"),
		ExcludeNamespaces: kubeformat.Missing(excluded, initial),
		IncludeNamespaces: kubeformat.Missing(initial, excluded),
	}
	if v.String("tier") != v.String("initial_tier") {
		req.Tier = v.OptionalInt("tier")
	}
	for _, collector := range api.Collectors() {
		switch enabled := v.Bool(string(collector)); {
		case enabled == v.Bool("initial_"+string(collector)):
		case enabled:
			req.Resume = append(req.Resume, collector)
		default:
			req.Pause = append(req.Pause, collector)
		}
	}
	return req
}

// previewScope describes the inventory data that the server would delete because req
// stops collecting it.
func previewScope(r *request, req api.UpdateClusterRequest) (effects []string) {
	c := get(r, api.GetCluster, api.ClusterRequest{Cluster: req.Cluster})
	scope := api.InventoryScope{Tier: c.Scope.Tier, PausedCollectors: req.Pause}
	if req.Tier != nil {
		scope.Tier = *req.Tier
	}
	var counts []string
	for _, info := range api.KubeKinds() {
		if n := c.Inventory.Counts[info.Kind]; n > 0 && !scope.IncludesKind(info.Kind) {
			counts = append(counts, kubeformat.Count(n, info.Kind))
		}
	}
	if len(counts) > 0 {
		effects = append(effects, "Delete the server's copy of "+strings.Join(counts, ", "))
	}
	for _, namespace := range req.ExcludeNamespaces {
		effects = append(effects, "Delete the server's copy of namespace "+namespace+" and its resources")
	}
	return effects
}
