package api

// Redact returns a copy of the spec that any operator may see. Compose variable
// interpolation can put a password in any free-form text, so only structure is
// retained: images, ports, mounts, dependencies, limits and policies. Environment
// variables, configs and secret files retain their names but have empty values.
func (s AppSpec) Redact() AppSpec {
	return AppSpec{
		Redacted: true, Mirror: s.Mirror, Source: s.Source.redact(),
		Services: mapValues(s.Services, Service.redact),
		Volumes: mapValues(s.Volumes, func(v VolumeSpec) VolumeSpec {
			return VolumeSpec{Name: v.Name, External: v.External, Driver: v.Driver}
		}),
		Networks: mapValues(s.Networks, func(n NetworkSpec) NetworkSpec {
			return NetworkSpec{
				Name: n.Name, External: n.External, Driver: n.Driver,
				Internal: n.Internal, Attachable: n.Attachable, EnableIPv6: n.EnableIPv6,
			}
		}),
		Files:       s.Files,
		Configs:     keysOnly(s.Configs),
		SecretFiles: keysOnly(s.SecretFiles),
	}.Clone()
}

func (s Service) redact() Service {
	c := s.Container
	return Service{
		Image: s.Image, Build: s.Build.redact(), Archive: s.Archive, Platform: s.Platform, PullPolicy: s.PullPolicy,
		Env: keysOnly(s.Env), NodeEnv: s.NodeEnv, Secrets: s.Secrets, Databases: s.Databases,
		Replicas: s.Replicas, Job: s.Job, DependsOn: s.DependsOn,
		Ports: s.Ports, Mounts: s.Mounts, Networks: keysOnly(s.Networks),
		Routes: s.Routes, DrainTimeoutS: s.DrainTimeoutS,
		MinReadyS: s.MinReadyS, ReadyTimeoutS: s.ReadyTimeoutS,
		Restart: s.Restart, MaxRestarts: s.MaxRestarts, UpdateOrder: s.UpdateOrder,
		StopSignal: s.StopSignal, StopGracePeriodS: s.StopGracePeriodS, Resources: s.Resources,
		Container: ContainerOptions{
			Name: c.Name, Init: c.Init, ReadOnly: c.ReadOnly, TTY: c.TTY, StdinOpen: c.StdinOpen,
			ShmSizeBytes: c.ShmSizeBytes, Ulimits: c.Ulimits, OOMScoreAdj: c.OOMScoreAdj,
			NetworkMode: c.NetworkMode, PID: c.PID, IPC: c.IPC, UTS: c.UTS, Cgroup: c.Cgroup,
			Privileged: c.Privileged, CapAdd: c.CapAdd, CapDrop: c.CapDrop,
		},
	}
}

func keysOnly[V any](m map[string]V) map[string]V {
	return mapValues(m, func(V) (zero V) { return zero })
}

func mapValues[V any](m map[string]V, f func(V) V) map[string]V {
	if len(m) == 0 {
		return nil
	}
	mapped := make(map[string]V, len(m))
	for key, value := range m {
		mapped[key] = f(value)
	}
	return mapped
}
