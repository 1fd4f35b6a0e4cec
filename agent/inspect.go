package agent

import (
	"context"
	"errors"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/docker"
	"github.com/beckon-fleet/beckon/agent/internal/doctor"
	"github.com/beckon-fleet/beckon/agent/internal/status"
	"github.com/beckon-fleet/beckon/api"
)

// Status describes a node and its agent.
type Status = status.Status

// ReadStatus returns the node's status, whether or not its agent is running. It
// returns [ErrNotJoined] if the machine has not joined a fleet.
func ReadStatus(cfg Config) (Status, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return Status{}, err
	}
	return status.Read(cfg.StateDir, cfg.Log)
}

// CheckDocker returns an error if the container engine does not respond.
func CheckDocker(ctx context.Context, cfg Config) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	engine, err := docker.New(docker.Config{Host: cfg.Docker, Dial: cfg.Dial})
	if err != nil {
		return err
	}
	_, err = engine.Version(ctx)
	return errors.Join(err, engine.Close())
}

// DoctorOptions overrides the server URL, the CA fingerprint and the duration of the
// streaming test for [Diagnose].
type DoctorOptions = doctor.Options

// Diagnose checks the machine and its network path to the server, and uploads the
// findings if it can. It changes no local state and may run alongside the agent.
// A failed check is reported as a finding. Diagnose returns an error only if the
// arguments are invalid or it cannot determine the server's URL.
func Diagnose(ctx context.Context, cfg Config, opts DoctorOptions) (api.Diagnosis, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return api.Diagnosis{}, err
	}
	return doctor.Diagnose(ctx, cfg.doctorConfig(), opts)
}
