package metric

// Every metric is documented in docs/monitoring.md. Never use free-form text
// from an agent as a label value: it would create an unbounded number of
// series.

// Server metrics.
var (
	BuildInfo = gauge("beckon_build_info",
		"Always 1, labeled with the server version.", "version")
	Leader = gauge("beckon_server_leader",
		"Whether this server is the leader (1) or not (0).")
	NotificationsConnected = gauge("beckon_server_notifications_connected",
		"Whether this server receives the database notifications of other servers (1) or not (0).")
	CAExpires = gauge("beckon_ca_expires_timestamp_seconds",
		"Expiry time of the fleet CA.")
	TLSCertificateExpires = gauge("beckon_tls_certificate_expires_timestamp_seconds",
		"Expiry time of the --tls-cert certificate that is being served.")
	Sessions = gauge("beckon_console_sessions",
		"Number of active console sessions.")
	Streams = gauge("beckon_streams",
		"Number of open agent event streams.")
	HeartbeatInterval = gauge("beckon_heartbeat_interval_seconds",
		"Time between heartbeats that the server requests from agents.")
	QueuedRequests = gauge("beckon_queued_requests",
		"Requests waiting to run, by class: heartbeat, agent, operator or anonymous.", "class")
	ShedRequests = counter("beckon_shed_requests_total",
		"Requests rejected with 503 because the server was overloaded, by class.", "class")
	Updates = counter("beckon_database_updates_total",
		"Committed database write transactions.")
	UpdateSeconds = counter("beckon_database_update_seconds_total",
		"Total time spent in committed writes, including queueing.")
	Events = counter("beckon_events_total",
		"Events recorded by this server process, by kind.", "kind")
	TransferBytes = gauge("beckon_transfer_bytes",
		"Size of dumps and off-node backup copies, by location: staging or storage.", "location")
	RegistryBytes = gauge("beckon_registry_size_bytes",
		"Size of the layers, configurations and manifests in the built-in registry.")
	RegistryBlobs = gauge("beckon_registry_blobs",
		"Layers, configurations and manifests in the built-in registry.")
	ReleaseBytes = gauge("beckon_release_size_bytes",
		"Size of the agent binaries in all releases.")
	DroppedSamples = counter("beckon_history_dropped_samples_total",
		"Samples left out of the metrics history because a node's buffer was full.")
	WebhookRequests = counter("beckon_webhook_requests_total",
		"Requests from git hosts, by result: started, ignored, refused (deploy not allowed) or rejected (HTTP error).",
		"result")
	ImageLookups = counter("beckon_image_lookups_total",
		"Attempts by the server to resolve an image tag to a digest, by result.", "result")
)

// Fleet metrics.
var (
	Servers = gauge("beckon_servers",
		"Servers, by state: online, draining, stopped or offline.", "state")
	ServerWarnings = gauge("beckon_server_warnings",
		"Differences in version, clock or settings between running servers.")
	FleetPaused = gauge("beckon_fleet_paused",
		"Whether automatic changes are paused after a restore (1) or not (0).")
	Nodes = gauge("beckon_nodes",
		"Nodes by status and presence, excluding those that left or were revoked.", "status", "presence")
	NodesByTransport = gauge("beckon_nodes_by_transport",
		"Active online nodes, by the transport that notifies them of work.", "transport")
	NodesByAvailability = gauge("beckon_nodes_by_availability",
		"Active machines, by whether they are schedulable, cordoned or draining.", "availability")
	NodesByAgentVersion = gauge("beckon_nodes_by_agent_version",
		"Active machines, by agent version. All but the 20 most common versions count as other.", "version")
	AgentUpgrades = gauge("beckon_agent_upgrades",
		"Active machines, by the state of their latest upgrade request.", "state")
	Commands = gauge("beckon_commands",
		"Unfinished commands, by state.", "state")
	OldestCommand = gauge("beckon_oldest_command_timestamp_seconds",
		"Earliest time at which an unfinished command entered its current state.", "state")
	Deployments = gauge("beckon_deployments",
		"Current deployments on active nodes, by state.", "app", "node", "state")
	RolloutNodes = gauge("beckon_rollout_nodes",
		"Nodes in an unfinished rollout, by state.", "app", "state")
	RolloutPaused = gauge("beckon_rollout_paused",
		"1 if an unfinished rollout is paused, and 0 if it is running.", "app")
	AlertsFiring = gauge("beckon_alerts_firing",
		"Firing alerts, by kind.", "kind")
	NotificationsPending = gauge("beckon_alert_notifications_pending",
		"Notifications waiting for delivery, across all channels.")
	ChannelsFailing = gauge("beckon_alert_channels_failing",
		"Notification channels whose last delivery attempt failed.")
	Routes = gauge("beckon_routes",
		"Routes of the app, by their worst state on any node.", "app", "state")
	RouteCertificateExpires = gauge("beckon_route_certificate_expires_timestamp_seconds",
		"Expiry time of the host's certificate, on the node where its status is worst.", "host", "tls")
	Orphans = gauge("beckon_orphans",
		"Deployments that nodes report but the server has no record of.")
)

// Per-node metrics, reported for active nodes.
var (
	NodeInfo = gauge("beckon_node_info",
		"Always 1, labeled with the node's attributes and labels.", "node", "id", "version", "os", "arch")
	NodeOnline = gauge("beckon_node_online",
		"Whether the node is online (1) or offline (0).", "node")
	NodeLastSeen = gauge("beckon_node_last_seen_timestamp_seconds",
		"Time of the node's last heartbeat.", "node")
	NodeTransportSince = gauge("beckon_node_transport_since_timestamp_seconds",
		"Time at which the online node started using its current transport.", "node", "transport")
	NodeCondition = gauge("beckon_node_condition",
		"Whether a node condition is true (1) or false (0).", "node", "type")
	NodeCertificateExpires = gauge("beckon_node_certificate_expires_timestamp_seconds",
		"Expiry time of the node's certificate, which the agent renews automatically.", "node")
	NodeCPU = gauge("beckon_node_cpu_ratio",
		"CPU utilization across all cores, from 0 to 1.", "node")
	NodeMemory = gauge("beckon_node_memory_bytes",
		"Total memory of the node.", "node")
	NodeMemoryUsed = gauge("beckon_node_memory_used_bytes",
		"Memory in use, excluding reclaimable caches.", "node")
	NodeDisk = gauge("beckon_node_disk_bytes",
		"Size of the file system that holds the agent's state directory.", "node")
	NodeDiskUsed = gauge("beckon_node_disk_used_bytes",
		"Used space on the file system that holds the agent's state directory.", "node")
)

// Metrics of managed databases, other than removed ones.
var (
	DatabaseState = gauge("beckon_database_state",
		"Always 1, labeled with the node and state of the database.", "database", "node", "state")
	DatabaseStorage = gauge("beckon_database_storage_bytes",
		"Size at which the database becomes read-only.", "database")
	DatabaseUsed = gauge("beckon_database_used_bytes",
		"Size of the database when it was last measured.", "database")
	DatabaseConnections = gauge("beckon_database_connections",
		"Client connections to the running database.", "database")
	DatabaseReadOnly = gauge("beckon_database_read_only",
		"Whether the storage limit has disabled writes (1) or not (0).", "database")
	DatabaseReported = gauge("beckon_database_reported_timestamp_seconds",
		"Time at which the node last reported the database.", "database")
)

// Backup metrics, reported for each schedule and, with an empty schedule label, for
// all backups of each database.
var (
	BackupLastSuccess = gauge("beckon_backup_last_success_timestamp_seconds",
		"Creation time of the newest successful backup.", "schedule", "database")
	BackupLastCopy = gauge("beckon_backup_last_copy_timestamp_seconds",
		"Creation time of the newest backup that is in backup storage.", "schedule", "database")
	BackupLastVerified = gauge("beckon_backup_last_verified_timestamp_seconds",
		"Time of the most recent successful verification.", "schedule", "database")
	BackupFailing = gauge("beckon_backup_failing",
		"Whether the latest backup, copy or verification failed (1) or not (0).", "schedule", "database")
	BackupOverdue = gauge("beckon_backup_overdue",
		"Whether a scheduled backup or its off-node copy is late (1) or not (0).", "schedule", "database")
)

// Build metrics.
var (
	Builds = counter("beckon_builds_total",
		"Builds that have ended, by outcome: succeeded, failed or canceled.", "outcome")
	BuildSeconds = counter("beckon_build_duration_seconds_total",
		"Total duration of the builds that have ended, including queueing.", "outcome")
	BuildTasks = gauge("beckon_build_tasks",
		"Images that are being built or mirrored, by state: queued or running.", "state")
)

// Mesh metrics.
var (
	MeshNodes = gauge("beckon_mesh_nodes",
		"Nodes that have the mesh enabled, including gateways.")
	MeshReadyNodes = gauge("beckon_mesh_nodes_ready",
		"Mesh nodes that are online and ready.")
	MeshPendingNodes = gauge("beckon_mesh_nodes_pending",
		"Nodes that have not confirmed their latest mesh settings and peers.")
	MeshTunnels = gauge("beckon_mesh_tunnels",
		"Pairs of mesh peers, by state: connected, connecting or unreachable.", "state")
)

// Inventory metrics, for each active Kubernetes cluster.
var (
	InventoryCurrent = gauge("beckon_inventory_current",
		"Whether the cluster's inventory is current (1) or not (0).", "node")
	InventoryUpdated = gauge("beckon_inventory_updated_timestamp_seconds",
		"Time of the last snapshot or delta.", "node")
	InventoryResources = gauge("beckon_inventory_resources",
		"Resources in the cluster's inventory, by kind.", "node", "kind")
	InventoryCollectorFailing = gauge("beckon_inventory_collector_failing",
		"Whether the collector is failing (1) or not (0).", "node", "collector")
)

// Traffic metrics, summed across nodes.
var (
	IngressRequests = counter("beckon_ingress_requests_total",
		"Requests for a routed host, by status class: 2xx, 3xx, 4xx, 5xx or other.", "host", "code")
	IngressDuration = counter("beckon_ingress_request_duration_seconds_total",
		"Total duration of the requests for a routed host.", "host")
	IngressSlowRequests = counter("beckon_ingress_slow_requests_total",
		"Requests for a routed host that took more than a second.", "host")
	IngressOmittedHosts = counter("beckon_ingress_omitted_hosts_total",
		"Times that a node left a host out of a sample because it had over 200 active hosts.")
)

// App metrics. Those with a node label are reported for active nodes.
var (
	AppState = gauge("beckon_app_state",
		"Always 1, labeled with the overall state of the app.", "app", "state")
	AppReady = gauge("beckon_app_instances_ready",
		"Ready instances of the service. Zero if the node is offline.", "app", "node", "service")
	AppDesired = gauge("beckon_app_instances_desired",
		"Instances of the service, excluding completed and stopped ones.", "app", "node", "service")
	AppCPU = gauge("beckon_app_cpu_cores",
		"CPU usage of the instance, in cores.", "app", "node", "service", "replica")
	AppMemory = gauge("beckon_app_memory_bytes",
		"Memory usage of the instance.", "app", "node", "service", "replica")
	AppRestarts = counter("beckon_app_restarts_total",
		"Automatic restarts of the instance since it was created.", "app", "node", "service", "replica")
	AppVolumes = gauge("beckon_app_volume_bytes",
		"Total size of the app's volumes on the node, even if the app was removed.", "app", "node")
)
