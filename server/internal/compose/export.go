package compose

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/beckon-fleet/beckon/api"
)

// Export returns an app as a Compose file that refers to no local files. Loading it,
// in any directory and environment, yields Normalize(spec), except that the content
// of Compose secrets is replaced by keep_existing. Uploads are referenced by file
// ID. The output is deterministic. A redacted spec is an error.
func Export(name string, spec api.AppSpec, placement api.Placement, rollout api.RolloutPolicy) ([]byte, error) {
	if spec.Redacted {
		return nil, errors.New("cannot export a redacted spec")
	}
	spec = Normalize(spec)
	document := object{
		{"name", name},
		{extensionKey, object{
			{"placement", object{
				{"node", placement.Node},
				{"labels", placement.Labels},
				{"count", placement.Count},
				{"spread", placement.Spread},
			}},
			{"rollout", object{
				{"canary", rollout.Canary},
				{"max_parallel", rollout.MaxParallel},
				{"max_failures", rollout.MaxFailures},
				{"on_failure", rollout.OnFailure},
				{"min_healthy", exportOptional(rollout.MinHealthyS, exportSeconds)},
			}},
			{"mirror", spec.Mirror},
			{"source", exportOptional(spec.Source, exportSource)},
			{"files", exportMap(spec.Files, func(f api.FileSource) object {
				return append(exportArchive(f.Archive), field{"single_file", f.SingleFile})
			})},
		}},
		{"services", exportMap(spec.Services, exportService)},
		{"volumes", exportMap(spec.Volumes, exportVolume)},
		{"networks", exportMap(spec.Networks, exportNetwork)},
		{"configs", exportMap(spec.Configs, exportInlineFile)},
		{"secrets", exportMap(spec.SecretFiles, func(api.InlineFile) object {
			return exportInlineFile(api.InlineFile{KeepExisting: true})
		})},
	}
	var out bytes.Buffer
	encoder := yaml.NewEncoder(&out)
	encoder.SetIndent(2)
	if err := errors.Join(encoder.Encode(toNode(document)), encoder.Close()); err != nil {
		return nil, fmt.Errorf("encode Compose document: %w", err)
	}
	return out.Bytes(), nil
}

func exportMap[T any](values map[string]T, export func(T) object) map[string]object {
	objects := map[string]object{}
	for key, value := range values {
		objects[key] = export(value)
	}
	return objects
}

func exportList[T any](values []T, export func(T) object) (objects []object) {
	for _, value := range values {
		objects = append(objects, export(value))
	}
	return objects
}

// exportOptional preserves the difference between an absent and an empty value.
func exportOptional[T, U any](value *T, export func(T) U) *U {
	if value == nil {
		return nil
	}
	return new(export(*value))
}

// exportCommand preserves an empty list, which clears the image's setting.
func exportCommand(args []string) *[]string {
	if args == nil {
		return nil
	}
	return &args
}

func exportDuration[T int | int64](n T, unit time.Duration) string {
	if n == 0 {
		return ""
	}
	return (time.Duration(n) * unit).String()
}

func exportService(s api.Service) object {
	restart := string(s.Restart)
	if s.MaxRestarts != 0 {
		restart += ":" + strconv.Itoa(s.MaxRestarts)
	}
	r := s.Resources
	devices := exportList(s.Container.DeviceRequests, exportDeviceRequest)
	return slices.Concat(object{
		{"image", s.Image},
		{"build", exportOptional(s.Build, exportBuild)},
		{"platform", s.Platform},
		{"pull_policy", s.PullPolicy},
		{"entrypoint", exportCommand(s.Entrypoint)},
		{"command", exportCommand(s.Command)},
		{"environment", s.Env},
		{"restart", restart},
		{"depends_on", exportMap(s.DependsOn, func(d api.Dependency) object {
			return object{{"condition", d.Condition}, {"restart", d.Restart}}
		})},
		{"ports", exportList(s.Ports, exportPort)},
		{"networks", exportMap(s.Networks, exportAttachment)},
		{"healthcheck", exportOptional(s.HealthCheck, exportHealthCheck)},
		{"stop_signal", s.StopSignal},
		{"stop_grace_period", exportOptional(s.StopGracePeriodS, exportSeconds)},
		{"cpus", r.CPUCores},
		{"cpu_shares", r.CPUShares},
		{"cpuset", r.CPUSet},
		{"mem_limit", r.MemBytes},
		{"mem_reservation", r.MemReservationBytes},
		{"memswap_limit", r.MemSwapBytes},
		{"pids_limit", r.Pids},
	}, exportMounts(s.Mounts), exportContainer(s.Container), object{
		{"deploy", object{
			{"replicas", s.Replicas},
			{"update_config", object{{"order", s.UpdateOrder}}},
			{"resources", object{{"reservations", object{{"devices", devices}}}}},
		}},
		{extensionKey, object{
			{"archive", exportArchive(s.Archive)},
			{"build", exportBuildExtension(deref(s.Build))},
			{"secrets", s.Secrets},
			{"databases", s.Databases},
			{"node_env", s.NodeEnv},
			{"job", s.Job},
			{"readiness", exportOptional(s.Readiness, func(r api.Readiness) object {
				return object{{"http", r.HTTP}, {"port", r.Port}, {"disable", r.Disable}}
			})},
			{"min_ready", exportDuration(s.MinReadyS, time.Second)},
			{"ready_timeout", exportDuration(s.ReadyTimeoutS, time.Second)},
			{"routes", exportList(s.Routes, exportRoute)},
			{"drain_timeout", exportOptional(s.DrainTimeoutS, exportSeconds)},
		}},
	})
}

func exportRoute(r api.Route) object {
	return object{
		{"host", r.Host},
		{"path", r.Path},
		{"strip_path", r.StripPath},
		{"port", r.Port},
		{"redirect", r.Redirect},
		{"tls", r.TLS},
		{"certificate", r.Certificate},
	}
}

func exportContainer(o api.ContainerOptions) object {
	var tmpfs []string
	for _, entry := range slices.Sorted(maps.Keys(o.Tmpfs)) {
		if options := o.Tmpfs[entry]; options != "" {
			entry += ":" + options
		}
		tmpfs = append(tmpfs, entry)
	}
	return object{
		{"container_name", o.Name},
		{"hostname", o.Hostname},
		{"domainname", o.Domainname},
		{"user", o.User},
		{"group_add", o.GroupAdd},
		{"working_dir", o.WorkingDir},
		{"labels", o.Labels},
		{"init", o.Init},
		{"read_only", o.ReadOnly},
		{"tty", o.TTY},
		{"stdin_open", o.StdinOpen},
		{"tmpfs", tmpfs},
		{"shm_size", o.ShmSizeBytes},
		{"ulimits", exportMap(o.Ulimits, func(u api.Ulimit) object {
			return object{{"soft", &u.Soft}, {"hard", &u.Hard}}
		})},
		{"sysctls", o.Sysctls},
		{"oom_score_adj", o.OOMScoreAdj},
		{"logging", exportOptional(o.Logging, func(l api.Logging) object {
			return object{{"driver", l.Driver}, {"options", l.Options}}
		})},
		{"expose", o.Expose},
		{"dns", o.DNS},
		{"dns_search", o.DNSSearch},
		{"dns_opt", o.DNSOpt},
		{"extra_hosts", o.ExtraHosts},
		{"network_mode", o.NetworkMode},
		{"pid", o.PID},
		{"ipc", o.IPC},
		{"uts", o.UTS},
		{"cgroup", o.Cgroup},
		{"userns_mode", o.UsernsMode},
		{"privileged", o.Privileged},
		{"runtime", o.Runtime},
		{"cap_add", o.CapAdd},
		{"cap_drop", o.CapDrop},
		{"security_opt", o.SecurityOpt},
		{"devices", exportList(o.Devices, func(d api.Device) object {
			return object{{"source", d.Source}, {"target", d.Target}, {"permissions", d.Permissions}}
		})},
		{"device_cgroup_rules", o.DeviceCgroupRules},
	}
}

func exportMounts(mounts []api.Mount) object {
	var volumes, configs, secrets []object
	for _, m := range mounts {
		switch m.Type {
		case api.MountConfig:
			configs = append(configs, exportInlineMount(m))
		case api.MountSecret:
			secrets = append(secrets, exportInlineMount(m))
		default:
			volumes = append(volumes, exportVolumeMount(m))
		}
	}
	return object{{"volumes", volumes}, {"configs", configs}, {"secrets", secrets}}
}

func exportInlineMount(m api.Mount) object {
	return object{
		{"source", m.Source},
		{"target", m.Target},
		{"uid", exportOptional(m.UID, strconv.Itoa)},
		{"gid", exportOptional(m.GID, strconv.Itoa)},
		{"mode", exportOptional(m.Mode, func(mode int) string { return fmt.Sprintf("%04o", mode) })},
	}
}

func exportVolumeMount(m api.Mount) object {
	bind := object{{"propagation", m.Propagation}, {"selinux", m.SELinux}}
	switch m.Type {
	case api.MountBind:
		bind = append(bind, field{"create_host_path", &m.CreateHostPath})
	case api.MountFile:
		m.Type, m.Source = api.MountBind, strings.TrimSuffix("./"+m.Source, "/.")
	}
	return object{
		{"type", m.Type},
		{"source", m.Source},
		{"target", m.Target},
		{"read_only", m.ReadOnly},
		{"bind", bind},
		{"volume", object{{"nocopy", m.NoCopy}, {"subpath", m.Subpath}}},
		{"tmpfs", object{{"size", m.SizeBytes}, {"mode", m.Mode}}},
	}
}

func exportSeconds(seconds int) string { return fmt.Sprintf("%ds", seconds) }

func exportPort(p api.Port) object {
	var published any = p.Published
	if p.PublishedEnd != 0 {
		published = fmt.Sprintf("%d-%d", p.Published, p.PublishedEnd)
	}
	return object{
		{"target", p.Target}, {"published", published}, {"host_ip", p.HostIP}, {"protocol", p.Protocol},
	}
}

func exportAttachment(n api.NetworkAttachment) object {
	return object{
		{"aliases", n.Aliases},
		{"ipv4_address", n.IPv4Address},
		{"ipv6_address", n.IPv6Address},
		{"mac_address", n.MACAddress},
		{"priority", n.Priority},
	}
}

func exportHealthCheck(h api.HealthCheck) object {
	return object{
		{"test", h.Test},
		{"interval", exportDuration(h.IntervalMS, time.Millisecond)},
		{"timeout", exportDuration(h.TimeoutMS, time.Millisecond)},
		{"start_period", exportDuration(h.StartPeriodMS, time.Millisecond)},
		{"start_interval", exportDuration(h.StartIntervalMS, time.Millisecond)},
		{"retries", h.Retries},
	}
}

func exportDeviceRequest(r api.DeviceRequest) object {
	selection := field{"count", &r.Count}
	if len(r.DeviceIDs) > 0 {
		selection = field{"device_ids", r.DeviceIDs}
	}
	return object{
		{"driver", r.Driver}, selection, {"capabilities", &r.Capabilities}, {"options", r.Options},
	}
}

func exportArchive(archive *api.Archive) object {
	a := deref(archive)
	return object{{"file_id", a.FileID}, {"sha256", a.SHA256}, {"size_bytes", a.SizeBytes}}
}

func exportInlineFile(f api.InlineFile) object {
	if f.KeepExisting {
		return object{{extensionKey, object{{"keep_existing", true}}}}
	}
	return object{{"content", new(string(f.Content))}}
}

func exportVolume(v api.VolumeSpec) object {
	return object{
		{"name", v.Name},
		{"external", v.External},
		{"driver", v.Driver},
		{"driver_opts", v.DriverOpts},
		{"labels", v.Labels},
	}
}

func exportNetwork(n api.NetworkSpec) object {
	pools := exportList(n.Subnets, func(s api.Subnet) object {
		return object{
			{"subnet", s.CIDR},
			{"gateway", s.Gateway},
			{"ip_range", s.IPRange},
			{"aux_addresses", s.AuxAddresses},
		}
	})
	return object{
		{"name", n.Name},
		{"external", n.External},
		{"driver", n.Driver},
		{"driver_opts", n.DriverOpts},
		{"labels", n.Labels},
		{"internal", n.Internal},
		{"attachable", n.Attachable},
		{"enable_ipv6", n.EnableIPv6},
		{"ipam", object{{"config", pools}}},
	}
}
