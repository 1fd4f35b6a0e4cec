package kube

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/kube"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
	"github.com/beckon-fleet/beckon/internal/kubetest"
)

// TestRelay follows docs/relay.md at a site that can reach only its relays.
func TestRelay(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	server := suite.NewFleet(t)
	server.Flags = []string{"--agent-url", agentURL(serverHost), "--heartbeat-interval", "2s"}
	server.Start("")
	s := &relaySite{host: newHost(t, firstRelayIP), server: server, kube: kube.New(t)}
	first := newRelay(t, s.host, firstRelayIP, server.AgentAddr)

	s.joinMachine("by-dns", serverHost)
	s.joinMachine("by-url", firstRelayIP)
	s.joinCluster(firstRelayIP)
	s.wantWorking("joined")

	first.reload()
	s.wantWorking("relay-reloaded")

	first.stop()
	s.waitForNodes("to go offline", func(n api.Node) bool { return n.Presence == api.Offline })
	first.startHAProxy()
	s.wantWorking("relay-restarted")

	server.Stop()
	server.Start("")
	s.wantWorking("server-restarted")

	newRelay(t, s.host, secondRelayIP, server.AgentAddr)
	s.setFallbackURLs(agentURL(firstRelayIP), agentURL(secondRelayIP))
	first.stop()
	s.wantWorking("failed-over")
}

// A relaySite is a network with machines and one Kubernetes cluster, which can reach
// the server only through a relay.
type relaySite struct {
	*host
	server   *testfleet.Fleet // runs the Beckon server
	kube     *kube.Cluster
	machines []string
}

const relayedCluster = "store"

// joinCommand creates a join token and returns the command that joins a node with
// it. The host in the command's server URL is replaced with hostname.
func (s *relaySite) joinCommand(req api.CreateJoinTokenRequest, hostname string) string {
	command := testfleet.Must(s.server, api.CreateJoinToken, req).Command
	return strings.Replace(command, agentURL(serverHost), agentURL(hostname), 1)
}

func (s *relaySite) joinMachine(name, hostname string) {
	command := s.joinCommand(api.CreateJoinTokenRequest{Name: name, AllowMachineReuse: true}, hostname)
	s.approve(name, s.start(proc.Spec{
		Name: name, Path: "sh", Args: []string{"-c", "exec " + command + " --state " + s.t.TempDir()},
		Env: proc.Environ("PATH=" + s.server.BinDir + ":" + os.Getenv("PATH")),
	}))
	s.machines = append(s.machines, name)
}

func (s *relaySite) joinCluster(hostname string) {
	apiAddr := strings.TrimPrefix(s.kube.API.AdminConfig().Host, "https://")
	s.expose(apiAddr, apiAddr)
	req := api.CreateJoinTokenRequest{Name: relayedCluster, Kubernetes: &api.KubernetesInstall{}}
	release := s.kube.Install(s.t, s.joinCommand(req, hostname))
	release.Namespace = s.host
	s.approve(relayedCluster, release.StartPod(s.t))
}

// approve approves a node with the code that its agent logs.
func (s *relaySite) approve(name string, agent *proc.Process) {
	s.t.Helper()
	pattern := regexp.MustCompile(`beckon node approve ` + name + ` --code ([\w-]+)`)
	var match []string
	wait.For(s.t, "the approval code of "+name, func() error {
		if match = pattern.FindStringSubmatch(agent.Stderr()); match == nil {
			return errors.New("not in the log:\n" + agent.Stderr())
		}
		return nil
	})
	testfleet.Must(s.server, api.ApproveNode, api.ApproveNodeRequest{Node: name, Code: match[1]})
}

func (s *relaySite) nodes() []string { return append(slices.Clone(s.machines), relayedCluster) }

func (s *relaySite) waitForNodes(what string, ok func(api.Node) bool) {
	s.t.Helper()
	for _, name := range s.nodes() {
		wait.For(s.t, name+" "+what, func() error {
			if n := testfleet.Must(s.server, api.GetNode, api.NodeRequest{Node: name}); !ok(n) {
				return fmt.Errorf("node is %s with conditions %+v", n.Presence, n.Conditions)
			}
			return nil
		})
	}
}

func hasCondition(n api.Node, condition api.ConditionType, reason string) bool {
	return slices.ContainsFunc(n.Conditions, func(c api.Condition) bool {
		return c.Type == condition && c.Reason == reason
	})
}

// wantWorking checks that each machine runs a command, that a new pod named after
// step reaches the inventory, and that every node has an open stream for nudges.
func (s *relaySite) wantWorking(step string) {
	s.t.Helper()
	s.t.Log(step)
	for _, name := range s.machines {
		id := testfleet.Must(s.server, api.SendCommand, api.SendCommandRequest{
			Node: name, Kind: "stop", Payload: []byte(`{"app_id": "app_1", "app": "web"}`),
		}).ID
		wait.For(s.t, "the command on "+name, func() error {
			if c := testfleet.Must(s.server, api.GetCommand, api.CommandRequest{ID: id}); c.Result == nil {
				return fmt.Errorf("command is %s", c.State)
			}
			return nil
		})
	}
	s.kube.API.Apply(kubetest.Pod("default", step))
	wait.For(s.t, "the pod in the inventory", func() error {
		req := api.ListClusterResourcesRequest{Cluster: relayedCluster, Kind: "pods", Search: step}
		if pods := testfleet.Must(s.server, api.ListClusterResources, req).Items; len(pods) != 1 {
			return fmt.Errorf("found %d pods named %s", len(pods), step)
		}
		return nil
	})
	s.waitForNodes("to stream over mutual TLS", func(n api.Node) bool {
		return n.Presence == api.Online && n.Proxy == nil && hasCondition(n, api.ConditionConnected, "Open")
	})
}

func (s *relaySite) setFallbackURLs(urls ...string) {
	s.t.Helper()
	for _, name := range s.nodes() {
		settings := testfleet.Must(s.server, api.GetNode, api.NodeRequest{Node: name}).Settings
		settings.Servers = urls
		testfleet.Must(s.server, api.PutNodeSettings, api.PutNodeSettingsRequest{Node: name, Settings: settings})
	}
	s.waitForNodes("to apply the fallback URLs", func(n api.Node) bool {
		return hasCondition(n, api.ConditionConfig, "Applied")
	})
}
