package build

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/command"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Kinds implements [command.Observer].
func (*Service) Kinds() []api.AnyKind { return []api.AnyKind{api.BuildImage} }

// taskForCommand returns the task that c belongs to. It returns the zero task if
// the task was deleted or has since been given another command.
func taskForCommand(tx *store.Tx, c command.Command) (task, error) {
	return firstTask(tx, `WHERE t.node_id = $1 AND t.command_id = $2`, c.NodeID, c.ID)
}

// CommandChanged implements [command.Observer].
func (s *Service) CommandChanged(tx *store.Tx, c command.Command, to api.State, result *api.Result) error {
	t, err := taskForCommand(tx, c)
	if err != nil || t.id == "" || to == api.Delivered {
		return err
	}
	if to.Terminal() {
		t.commandID = ""
	}
	if t.state.Terminal() {
		return t.save(tx)
	}
	if _, err := s.lock(tx, t.buildID); err != nil {
		return err
	}
	switch {
	case to == api.Acked:
		return s.startTask(tx, t, fmt.Sprintf("Building for %s on node %s", t.Platform, c.Node))
	case to == api.Succeeded:
		return s.acceptResult(tx, t, *result)
	case to == api.Canceled && c.Reason == command.ReasonWithdrawn:
		t.nodeID = "" // the queue chooses a node again
		s.notify(tx, Topic)
		return t.save(tx)
	}
	message, detail := describeFailure(c, to, result)
	return s.failTask(tx, t, message, detail)
}

// describeFailure explains why a command did not succeed.
func describeFailure(c command.Command, to api.State, result *api.Result) (message, detail string) {
	switch {
	case to == api.Lost && c.Reason == "interrupted":
		return fmt.Sprintf("the build was interrupted on node %s because its agent restarted; if the node ran out "+
			"of memory, lower the limit with `beckon node builder enable %[1]s --memory SIZE`", c.Node), ""
	case to == api.Lost || to == api.Abandoned:
		return fmt.Sprintf("the build was interrupted on node %s (%s); deploy again",
			c.Node, cmp.Or(c.Reason, string(to))), ""
	case result != nil:
		return "the build failed on node " + c.Node, cmp.Or(result.Error, result.Reason)
	case to == api.Expired:
		return fmt.Sprintf("node %s did not accept the build in time; check `beckon node show %[1]s`", c.Node), ""
	}
	return fmt.Sprintf("the build command for node %s was %s (%s)", c.Node, to, c.Reason), ""
}

// acceptResult ends a task whose command succeeded. The reported image must be
// the one that the node pushed for this task.
func (s *Service) acceptResult(tx *store.Tx, t task, result api.Result) error {
	var output api.BuildResult
	if api.Unmarshal(result.Output, &output) != nil || t.digest == "" || output.Digest != t.digest {
		return s.failTask(tx, t, fmt.Sprintf("node %s reported an image that it did not push", t.node), "")
	}
	strategies := []api.BuildStrategy{api.StrategyDockerfile, api.StrategyStatic, api.StrategyBuildpacks}
	if slices.Contains(strategies, output.Strategy) {
		t.strategy = output.Strategy
	}
	for i, warning := range output.Warnings {
		output.Warnings[i] = fmt.Sprintf("service %s: %s", t.service, warning)
	}
	if err := s.AddWarnings(tx, t.buildID, output.Warnings...); err != nil {
		return err
	}
	return s.succeedTask(tx, t)
}

// CommandSecrets implements [command.SecretObserver].
func (s *Service) CommandSecrets(tx *store.Tx, c command.Command) (*api.CommandSecrets, error) {
	t, err := taskForCommand(tx, c)
	if err != nil {
		return nil, err
	}
	if t.id == "" || t.state.Terminal() {
		return nil, api.Errorf(api.InvalidState, "the build has ended")
	}
	input, inputErr := s.cfg.Vault.Get(tx, vaultID(t.id))
	key, keyErr := s.cfg.Files.Key(tx, t.Context.FileID)
	logins, loginsErr := s.cfg.Images.AllCredentials(tx)
	if err := errors.Join(inputErr, keyErr, loginsErr); err != nil {
		return nil, err
	}
	if !t.onBuilder {
		// The server does not read the Dockerfile, so it cannot determine which registry
		// logins a build needs. A node that an admin has enabled as a builder gets all of
		// them. Any other node gets only the logins for Docker Hub and for the registries
		// that appear in the task's input.
		logins = slices.DeleteFunc(logins, func(l api.RegistryCredential) bool {
			return l.Host != "docker.io" && !bytes.Contains(input, []byte(l.Host+"/"))
		})
	}
	secrets := &api.CommandSecrets{Build: input, Registries: logins}
	if key != "" {
		secrets.FileKeys = map[string]string{t.Context.FileID: key}
	}
	return secrets, nil
}
