package desired

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/beckon-fleet/beckon/api"
)

// SetConfigHashes sets the ConfigHash of each replica's [Slot] to an HMAC, with the
// given key, of every setting that cannot change without replacing the instance.
// Images and ports must already be resolved.
func (r *Revision) SetConfigHashes(key string) error {
	for i, slot := range r.Slots {
		inputs, err := r.hashInputs(slot)
		if err != nil {
			return err
		}
		mac := hmac.New(sha256.New, []byte(key))
		if err := json.NewEncoder(mac).Encode(inputs); err != nil {
			return fmt.Errorf("hash service %s: %w", slot.Service, err)
		}
		r.Slots[i].ConfigHash = hex.EncodeToString(mac.Sum(nil))
	}
	return nil
}

func (r *Revision) hashInputs(slot Slot) (map[string]any, error) {
	service := r.Spec.Services[slot.Service]
	env, err := r.Env(slot.Service)
	if err != nil {
		return nil, err
	}
	config := service.InstanceConfig()
	config.Image, config.Env, config.Secrets = r.Images[slot.Service].ID, env, nil
	// Hash the assigned ports, unless the service is a process that has routes but
	// declares no ports. Each deploy chooses a new loopback port for such a process.
	if len(config.Ports) == len(service.Ports) {
		config.Ports = slot.Ports
	}
	config.Restart = r.RestartPolicy(slot.Service)
	inputs := map[string]any{"config": config}
	for _, m := range service.Mounts {
		name := "mount " + m.Target
		switch m.Type {
		case api.MountVolume:
			inputs[name] = r.Spec.Volumes[m.Source]
		case api.MountConfig:
			inputs[name] = r.Spec.Configs[m.Source].Content
		case api.MountSecret:
			inputs[name] = r.Spec.SecretFiles[m.Source].Content
		case api.MountFile:
			key, _ := r.Spec.FileKey(m.Source)
			inputs[name] = []any{key, r.Spec.Files[key], r.Spec.FileIsWritable(key)}
		}
	}
	for key := range service.Attachments() {
		inputs["network "+key] = r.Spec.Networks[key]
	}
	for _, id := range r.DatabaseIDs(slot.Service) {
		inputs["database "+id] = true
	}
	// Include the services whose network, PID or IPC namespace this one joins. Their
	// slots sort first, so they are already hashed.
	owners := service.NamespaceOwners()
	for _, other := range r.Slots {
		if other.Replica == 1 && slices.Contains(owners, other.Service) {
			inputs["owner "+other.Service] = other.ConfigHash
		}
	}
	return inputs, nil
}

// RestartPolicy returns the policy that the runtime applies to a service. A job
// is never restarted after it succeeds.
func (r *Revision) RestartPolicy(service string) api.RestartPolicy {
	switch policy := r.Spec.Services[service].Restart; {
	case policy == "" || policy == api.RestartNo:
		return api.RestartNo
	case r.Spec.IsJob(service):
		return api.RestartOnFailure
	default:
		return policy
	}
}
