// Package fakekube simulates the agent of a Kubernetes cluster, for tests that need a
// cluster in a certain state but no Kubernetes API.
package fakekube

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"net"
	"net/http"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/api/seal"
)

// Agent is the agent of one cluster. It sends requests only during [Agent.Report],
// which uses the current values of the fields. It is not safe for concurrent use.
type Agent struct {
	ID           string
	ApprovalCode string // empty if the token approves automatically
	Tier         int    // access.tier of the Helm release
	Info         api.KubernetesInfo
	Resources    []api.KubeResource
	Failing      map[api.Collector]string // error of each failing collector

	client   *client.Client
	snapshot string // ID of the last committed inventory snapshot
}

// Join registers a simulated cluster with the server, using the settings of the Helm
// install command that came with token. dial must connect to the server's agent
// listener.
func Join(
	t testing.TB, token api.CreatedJoinToken, dial func(ctx context.Context, network, address string) (net.Conn, error),
) *Agent {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("join cluster %s: %v", token.Node, err)
		}
	}
	public, key, err := ed25519.GenerateKey(nil)
	check(err)
	csr, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
	check(err)
	pin, err := seal.ParsePin(token.CASHA256)
	check(err)
	config := client.PinnedTLS(time.Now, pin)
	transport := &http.Transport{DialContext: dial, TLSClientConfig: config, DisableKeepAlives: true}
	header := http.Header{}
	header.Set(api.HeaderProtocol, strconv.Itoa(api.Protocol))
	header.Set(api.HeaderAgentVersion, "1.4.0")
	header.Set(api.HeaderAgentSession, "epoch.1.random")

	install := token.Kubernetes
	a := &Agent{
		ID: token.NodeID, Tier: *install.Tier, client: client.New(token.URL, transport, header),
		Info: api.KubernetesInfo{
			UID: "6f1c2a7e-93b4-4d58-8a0e-5c2d7b9f4e31", Version: "v1.35.2",
			Namespace: install.Namespace, Release: install.Release,
		},
	}
	req := api.JoinRequest{
		Token: token.Token, Kind: api.NodeKindKubernetes, Tier: &a.Tier,
		CSR: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: csr})),
	}
	if !token.AutoApprove {
		code := seal.NewApprovalCode()
		a.ApprovalCode, req.Approval = string(code), code.Hash(public)
	}
	joined, err := client.Call(t.Context(), a.client, api.Join, req)
	check(err)
	cert, err := seal.ParseCertificate(joined.Certificate)
	check(err)
	config.Certificates = []tls.Certificate{{Certificate: [][]byte{cert.Raw}, PrivateKey: key}}
	return a
}

// Report applies the configuration and sends a heartbeat. Once the cluster is approved,
// it also reports its collectors, and a snapshot if the server needs one.
func (a *Agent) Report(ctx context.Context) error {
	envelope, err := client.Call(ctx, a.client, api.GetConfig, api.DocumentRequest{})
	if err != nil {
		return err
	}
	var config api.Config
	if err := json.Unmarshal([]byte(envelope.Data), &config); err != nil {
		return err
	}
	beat, err := client.Call(ctx, a.client, api.Heartbeat, api.HeartbeatRequest{
		CPUCores: 1, MemBytes: 1, DiskBytes: 1, ConfigDigest: config.Digest,
		TransportStatus: &api.TransportStatus{Transport: "long_poll"},
		Hello:           &api.Hello{Capabilities: api.KubeCapabilities(), Tier: &a.Tier, Kubernetes: &a.Info},
	})
	if err != nil || beat.Cursors.Commands == nil { // only an approved node has this cursor
		return err
	}
	scope := config.InventoryScope(a.Tier)
	collectors := a.collectors(scope)
	status, err := client.Call(ctx, a.client, api.PutInventoryStatus,
		api.InventoryStatus{SnapshotID: a.snapshot, Collectors: collectors})
	if err != nil || a.snapshot != "" && !status.SnapshotRequired {
		return err
	}
	return a.sendSnapshot(ctx, scope, collectors)
}

func (a *Agent) collectors(scope api.InventoryScope) (collectors []api.CollectorStatus) {
	for _, info := range api.KubeKinds() {
		if scope.IncludesKind(info.Kind) {
			s := api.CollectorStatus{Name: info.Collector, State: api.CollectorRunning}
			if s.Error = a.Failing[s.Name]; s.Error != "" {
				s.State = api.CollectorFailing
			}
			collectors = append(collectors, s)
		}
	}
	return slices.Compact(collectors)
}

func (a *Agent) sendSnapshot(ctx context.Context, scope api.InventoryScope, collectors []api.CollectorStatus) error {
	snapshot, err := client.Call(ctx, a.client, api.BeginSnapshot, api.BeginSnapshotRequest{Scope: scope})
	if err != nil {
		return err
	}
	resources := slices.DeleteFunc(slices.Clone(a.Resources), func(r api.KubeResource) bool {
		return !scope.Includes(r.KubeResourceKey)
	})
	chunk := api.SnapshotChunk{SnapshotID: snapshot.ID}
	for chunk.Resources = range slices.Chunk(resources, api.MaxInventoryBatch) {
		chunk.Seq++
		if _, err := client.Call(ctx, a.client, api.PutSnapshotChunk, chunk); err != nil {
			return err
		}
	}
	_, err = client.Call(ctx, a.client, api.CommitSnapshot,
		api.CommitSnapshotRequest{SnapshotID: snapshot.ID, Resources: len(resources), Collectors: collectors})
	if err == nil {
		a.snapshot = snapshot.ID
	}
	return err
}
