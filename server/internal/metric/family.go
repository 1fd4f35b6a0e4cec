package metric

// Each of these has a row in section 13.19 of PROTOCOL.md. A word that an agent may choose
// freely, as why it is on no better rung, is no label: it would make series without end.

// Of this server.
var (
	BuildInfo     = gauge("beckon_build_info", "1, with the version of the server.", "version")
	CAExpires     = gauge("beckon_ca_expires_timestamp_seconds", "When the CA ends by which nodes know the server.")
	Streams       = gauge("beckon_streams", "Event streams of nodes that are open.")
	Updates       = counter("beckon_database_updates_total", "Changes that are durable.")
	UpdateSeconds = counter("beckon_database_update_seconds_total", "How long these took, from the call until they were durable.")
	Events        = counter("beckon_events_total", "Events that this server has stored, by kind.", "kind")
)

// Of the fleet.
var (
	Nodes            = gauge("beckon_nodes", "Nodes that are not out, by status and presence.", "status", "presence")
	NodesByTransport = gauge("beckon_nodes_by_transport", "Active nodes that are online, by how they learn of work.", "transport")
	Commands         = gauge("beckon_commands", "Commands that have not ended, by state.", "state")
	OldestCommand    = gauge("beckon_oldest_command_timestamp_seconds", "Since when the first of these is in its state.", "state")
	Deployments      = gauge("beckon_deployments", "Deployments on active nodes that are not over, by state.", "app", "node", "state")
	Orphans          = gauge("beckon_orphans", "Instances that nodes run although the server does not know of them.")
)

// Of each active node.
var (
	NodeInfo               = gauge("beckon_node_info", "1, with what is known of the node, and its labels.", "node", "id", "version", "os", "arch")
	NodeOnline             = gauge("beckon_node_online", "Whether the node is there, 1 or 0.", "node")
	NodeLastSeen           = gauge("beckon_node_last_seen_timestamp_seconds", "When the node was last heard.", "node")
	NodeTransportSince     = gauge("beckon_node_transport_since_timestamp_seconds", "Since when the node, which is online, learns of work in this way.", "node", "transport")
	NodeCondition          = gauge("beckon_node_condition", "Whether a condition of the node is so, 1 or 0.", "node", "type")
	NodeCertificateExpires = gauge("beckon_node_certificate_expires_timestamp_seconds", "When the node's certificate ends. It renews by itself.", "node")
	NodeCPU                = gauge("beckon_node_cpu_ratio", "How busy all cores of the node are, 0 to 1.", "node")
	NodeMemory             = gauge("beckon_node_memory_bytes", "Memory of the node.", "node")
	NodeMemoryUsed         = gauge("beckon_node_memory_used_bytes", "Memory that nobody else could have.", "node")
	NodeDisk               = gauge("beckon_node_disk_bytes", "The disk with the agent's state folder.", "node")
	NodeDiskUsed           = gauge("beckon_node_disk_used_bytes", "What of it is in use.", "node")
)

// Of each app on each active node.
var (
	AppCPU      = gauge("beckon_app_cpu_cores", "How many cores the app keeps busy on the node.", "app", "node")
	AppMemory   = gauge("beckon_app_memory_bytes", "Memory that the app uses on the node.", "app", "node")
	AppRestarts = counter("beckon_app_restarts_total", "How often its instance was restarted by itself since it was made.", "app", "node")
)
