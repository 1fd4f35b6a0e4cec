package bench

import (
	"bufio"
	"context"
	"crypto/ecdh"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testbed"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// BenchmarkMeshThroughput compares one TCP connection over the mesh with one over
// wireguard-go, configured by hand between two other machines. They are measured
// alternately.
func BenchmarkMeshThroughput(b *testing.B) {
	const rounds, wireGuardGoMTU = 7, 1420
	bed := testbed.NewMesh(b, binaries.Dir(b))
	addPair := func(name string) (gateway, node *testbed.MeshNode) {
		gateway = bed.AddMachine(name+"-gateway", testbed.MeshNodeConfig{})
		node = bed.AddMachine(name+"-node", testbed.MeshNodeConfig{})
		serveZeros(b, node)
		return gateway, node
	}
	gateway, node := addPair("mesh")
	address := bed.EnableTunnel(gateway, node)
	var status api.NodeMesh
	wait.For(b, "the node's report", func() error {
		if status = testfleet.Must(bed.Server, api.GetNodeMesh, api.NodeRequest{Node: node.Node.ID}); status.MTU == 0 {
			return fmt.Errorf("mesh = %+v", status)
		}
		return nil
	})
	stockGateway, stockNode := addPair("stock")
	stockAddress := startWireGuardGo(b, stockGateway, stockNode)
	measureStock := func(mtu int) float64 {
		for _, n := range []*testbed.MeshNode{stockGateway, stockNode} {
			n.RunOnNode(fmt.Sprint("ip link set wg0 mtu ", mtu))
		}
		return downloadRate(b, stockGateway, stockAddress)
	}

	var mesh, sameMTU, stock []float64
	for range rounds {
		mesh = append(mesh, downloadRate(b, gateway, address))
		sameMTU, stock = append(sameMTU, measureStock(status.MTU)), append(stock, measureStock(wireGuardGoMTU))
	}
	median := func(values []float64) float64 { return slices.Sorted(slices.Values(values))[rounds/2] }
	name := fmt.Sprintf("Tunnel throughput, %s, MTU %d (median)", status.Driver, status.MTU)
	results.add(b, result{
		name: name, unit: "Mbit/s", metric: "Mbit/s", higherIsBetter: true, target: 1.11,
		value: median(mesh), baseline: median(sameMTU), baselineName: "wireguard-go with the same MTU",
	}, result{
		name: name, unit: "Mbit/s", metric: "Mbit/s/default-MTU", higherIsBetter: true,
		value: median(mesh), baseline: median(stock), baselineName: "wireguard-go with its default MTU of 1420",
	})
}

// startWireGuardGo connects two machines with the interface wg0, and returns the
// address of the second.
func startWireGuardGo(b *testing.B, first, second *testbed.MeshNode) string {
	nodes, addresses := []*testbed.MeshNode{first, second}, []string{"10.99.0.1", "10.99.0.2"}
	keys := []*ecdh.PrivateKey{newWireGuardKey(b), newWireGuardKey(b)}
	for i, n := range nodes {
		dir := b.TempDir() // makes the control socket reachable from outside the machine
		n.RunOnNode("ln -s " + dir + " /run/wireguard")
		// Linux divides CPU time between sessions (autogroup). The agent's WireGuard
		// process runs in its own session, so the baseline must too.
		n.StartOnNode("exec setsid " + binaries.path(b, "wireguard-go") + " --foreground wg0")
		var conn net.Conn
		wait.For(b, "wireguard-go", func() (err error) {
			conn, err = net.Dial("unix", dir+"/wg0.sock")
			return err
		})
		fmt.Fprintf(conn, "set=1\nprivate_key=%x\nlisten_port=51820\n", keys[i].Bytes())
		fmt.Fprintf(conn, "public_key=%x\nendpoint=%s:51820\nallowed_ip=%s/32\n\n",
			keys[1-i].PublicKey().Bytes(), nodes[1-i].Host.IP, addresses[1-i])
		response, err := bufio.NewReader(conn).ReadString('\n')
		if conn.Close(); response != "errno=0\n" {
			b.Fatalf("configure wireguard-go: %q (error: %v)", response, err)
		}
		n.RunOnNode("ip address add " + addresses[i] + "/24 dev wg0 && ip link set wg0 up")
	}
	return addresses[1]
}

func newWireGuardKey(b *testing.B) *ecdh.PrivateKey {
	key, err := ecdh.X25519().GenerateKey(rand.Reader)
	check(b, err)
	return key
}

// serveZeros takes the place of Caddy on the only port that the mesh's firewall allows.
// It responds to GET /zeros with an endless stream.
func serveZeros(b *testing.B, n *testbed.MeshNode) {
	listener, err := n.Host.Listen(fmt.Sprint(":", api.MeshProxyPort))
	check(b, err)
	mux := http.NewServeMux()
	mux.HandleFunc("GET /zeros", func(w http.ResponseWriter, _ *http.Request) {
		zeros := make([]byte, 128<<10)
		for err := error(nil); err == nil; {
			_, err = w.Write(zeros)
		}
	})
	server := &http.Server{Handler: mux}
	go server.Serve(listener)
	b.Cleanup(func() { server.Close() })
}

// downloadRate downloads from serveZeros for three seconds and returns Mbit/s.
func downloadRate(b *testing.B, from *testbed.MeshNode, ip string) float64 {
	var conn net.Conn
	wait.For(b, "the tunnel", func() (err error) {
		ctx, cancel := context.WithTimeout(b.Context(), time.Second)
		defer cancel()
		conn, err = from.Host.DialContext(ctx, "tcp", fmt.Sprint(ip, ":", api.MeshProxyPort))
		return err
	})
	defer conn.Close()
	check(b, conn.SetDeadline(time.Now().Add(time.Minute)))
	_, err := io.WriteString(conn, "GET /zeros HTTP/1.0\r\n\r\n")
	check(b, err)
	start, total := time.Now(), 0
	for buffer := make([]byte, 128<<10); time.Since(start) < 3*time.Second; {
		n, err := conn.Read(buffer)
		check(b, err)
		total += n
	}
	return float64(total) * 8 / 1e6 / time.Since(start).Seconds()
}

// BenchmarkMeshAddNode counts the peers and routes documents that agents fetch when the
// mesh is enabled on one more node. Two gateways serve all of the simulated nodes. It
// fails if any node other than the gateways and the new node fetches a document.
func BenchmarkMeshAddNode(b *testing.B) {
	const size, gateways, additions = 1000, 2, 5
	s := startServer(b, sqlite)
	f := startFleet(b, s, s.join(b, size+additions), 0)
	for _, a := range f.agents {
		key := base64.StdEncoding.EncodeToString(newWireGuardKey(b).PublicKey().Bytes())
		f.loops.Go(func() { f.cancel(a.runMesh(f.ctx, key)) })
	}
	enable := func(i int) {
		id := f.agents[i].id
		if i < gateways {
			callOperator(f, api.PutNodeIngress, api.PutNodeIngressRequest{
				Node: id, IngressSettings: api.IngressSettings{Enabled: true},
			})
		}
		callOperator(f, api.PutNodeMesh, api.PutNodeMeshRequest{
			Node: id, MeshSettings: api.MeshSettings{Enabled: true, Gateway: i < gateways},
		})
	}
	for i := range size {
		enable(i)
	}
	f.waitForMesh(size, gateways)
	time.Sleep(heartbeatInterval) // heartbeats deliver any cursor changes that no nudge announced
	f.takeMeshFetches()

	start := time.Now()
	for i := size; i < size+additions; i++ {
		enable(i)
		f.waitForMesh(i+1, gateways)
	}
	elapsed := time.Since(start)
	time.Sleep(heartbeatInterval)
	documents, bytes, nodes := f.takeMeshFetches()
	if nodes != gateways+additions {
		b.Fatalf("%d nodes fetched documents, want the %d new nodes and %d gateways", nodes, additions, gateways)
	}
	add := func(name, unit, metric string, value float64) {
		results.add(b, result{name: "Add a node: " + name, unit: unit, metric: metric, nodes: size, value: value})
	}
	add("other nodes updated", "", "nodes", float64(nodes-additions))
	add("documents fetched", "", "documents", documents/additions)
	add("total size of the documents", "KB", "KB", bytes/1000/additions)
	add("time until its peers confirm", "s", "s", elapsed.Seconds()/additions)
}

// waitForMesh waits until the first size agents have reported all of their peers.
func (f *fleet) waitForMesh(size, gateways int) {
	wait.For(f.b, "the peers", func() error {
		f.check(nil)
		for i, a := range f.agents[:size] {
			want := gateways
			if i < gateways {
				want = size - 1
			}
			if got := int(a.mesh.peers.Load()); got != want {
				return fmt.Errorf("node %d has %d peers, want %d", i, got, want)
			}
		}
		return nil
	})
}

// takeMeshFetches returns and resets the counts of fetched documents.
func (f *fleet) takeMeshFetches() (documents, bytes float64, nodes int) {
	for _, a := range f.agents {
		if n := a.mesh.fetches.Swap(0); n > 0 {
			documents, bytes, nodes = documents+float64(n), bytes+float64(a.mesh.bytes.Swap(0)), nodes+1
		}
	}
	return documents, bytes, nodes
}

// simulatedMesh is the state of [simulatedAgent.runMesh].
type simulatedMesh struct {
	wakeup                    chan struct{}
	peersCursor, routesCursor atomic.Int64 // the latest values from the server
	peers                     atomic.Int64 // number of peers in the last confirmed document
	fetches, bytes            atomic.Int64
}

func (m *simulatedMesh) observe(c api.Cursors) {
	update := func(latest *atomic.Int64, cursor *int64) {
		if cursor != nil && *cursor > latest.Load() {
			latest.Store(*cursor)
			notify(m.wakeup)
		}
	}
	update(&m.peersCursor, c.Peers)
	update(&m.routesCursor, c.Routes)
}

// runMesh fetches the peers and routes documents when their cursors change, and
// reports to the server that it has applied the peers.
func (a *simulatedAgent) runMesh(ctx context.Context, publicKey string) error {
	var peers api.PeersDocument
	var routes api.RoutesDocument
	fetch := func(e api.Endpoint[api.DocumentRequest, api.Envelope], document any) error {
		envelope, err := call(ctx, a, e, api.DocumentRequest{})
		if err != nil {
			return err
		}
		a.mesh.fetches.Add(1)
		a.mesh.bytes.Add(int64(len(envelope.Data)))
		return json.Unmarshal([]byte(envelope.Data), document)
	}
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-a.mesh.wakeup:
		}
		if a.mesh.routesCursor.Load() > routes.Cursor {
			if err := fetch(api.GetRoutes, &routes); err != nil {
				return err
			}
		}
		if a.mesh.peersCursor.Load() <= peers.Cursor {
			continue
		}
		if err := fetch(api.GetPeers, &peers); err != nil {
			return err
		}
		report := api.MeshReport{Cursor: peers.Cursor, Settings: peers.Settings, PublicKey: publicKey}
		report.Health = &api.MeshHealth{Peers: len(peers.Peers), Ready: true, Reason: api.MeshConfigured}
		for _, p := range peers.Peers {
			report.Peers = append(report.Peers, api.MeshPeerStatus{NodeID: p.NodeID, State: api.PeerConnected})
		}
		if _, err := call(ctx, a, api.PostMeshReport, report); err != nil {
			return err
		}
		a.mesh.peers.Store(int64(len(peers.Peers)))
	}
}
