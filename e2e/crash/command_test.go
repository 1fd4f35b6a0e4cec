package crash

import (
	"crypto/rand"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/cluster"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// deaths is where in a command's life a program is killed. Each is tried with
// every command of victims.
var deaths = []death{
	{"server", "stored"},
	{"server", "delivered"},
	{"server", "acked"},
	{"server", "result stored"},
	{"agent", "received"},
	{"agent", "journaled"},
	{"agent", "acked"},
	{"agent", "started"},
	{"agent", "finished"},
	{"agent", "result sent"},
	{"agent", "result confirmed"},
}

type death struct{ program, point string }

// victims are the commands that are under way when a program dies, in the order
// in which they are sent, what each does to instances, once, and how that leaves
// the deployment.
var victims = []victim{
	{"deploy", send(api.DeployApp), map[string]int{"create": 1, "start": 1}, api.DeploymentRunning},
	{"restart", send(api.RestartApp), map[string]int{"start": 1, "die": 1}, api.DeploymentRunning},
	{"rollback", rollBack, map[string]int{"create": 1, "start": 1, "die": 1, "destroy": 1}, api.DeploymentRunning},
	{"stop", send(api.StopApp), map[string]int{"die": 1}, api.DeploymentStopped},
	{"remove", send(api.DeleteApp), map[string]int{"destroy": 1}, api.DeploymentRemoved},
}

type victim struct {
	name   string
	send   func(c *cluster.Cluster, w api.WriteOptions, app string) error
	effect map[string]int
	leaves api.DeploymentState
}

func send[Res any](e api.Endpoint[api.ChangeAppRequest, Res]) func(*cluster.Cluster, api.WriteOptions, string) error {
	return func(c *cluster.Cluster, w api.WriteOptions, app string) error {
		_, err := cluster.Call(c, e, api.ChangeAppRequest{WriteOptions: w, App: app})
		return err
	}
}

func rollBack(c *cluster.Cluster, w api.WriteOptions, app string) error {
	_, err := cluster.Call(c, api.RollbackApp, api.RollbackAppRequest{WriteOptions: w, App: app, Revision: 1})
	return err
}

// stages are what an app is made of, and whether both programs die: what one makes of
// the other's death does not depend on the app.
var stages = []scene{
	{stage: "docker", build: newContainer},
	{stage: "process, both sides", build: newFiles, both: true},
}

// Whoever is killed, and wherever, alone or with the other side: the command
// ends as it would have, what it does is done once, each step of it is told
// once, though the operator sends it again, and what the server says is so.
func TestKilled(t *testing.T) {
	t.Parallel()
	var table killed
	t.Run("side by side", func(t *testing.T) {
		t.Run("batches", func(t *testing.T) {
			t.Parallel()
			killBatches(t, &table)
		})
		for _, s := range stages {
			left := make(chan death, len(deaths))
			for _, d := range deaths {
				left <- d
			}
			close(left)
			for range 2 { // each cluster is several processes
				t.Run(s.stage, func(t *testing.T) {
					t.Parallel()
					s := s
					s.begin(t)
					for d := range left {
						s.dies(d, &table)
					}
				})
			}
		}
	})
	t.Log(table.String())
}

// scene is a cluster in which a program dies, again and again. Each death has an app of
// its own.
type scene struct {
	stage string // in words
	both  bool   // the other program dies with it
	build func(*testing.T, *scene) body

	t       *testing.T
	cluster *cluster.Cluster
	node    *cluster.Node
	body    body
	spec    api.AppSpec // of the apps

	death death
	app   api.App
	sent  int                 // commands about the app
	told  map[string][]string // what events must have said, by what they are about
}

// body is what an app is made of, and where its effects are counted.
type body interface {
	// counts is how often what has happened to the node's instances.
	counts() map[string]int
	// instances are the ids of all of the node's, and of those that run.
	instances() (all, up []string)
}

func (s *scene) begin(t *testing.T) {
	s.t, s.cluster = t, suite.NewCluster(t)
	s.cluster.Start("")
	s.node = s.cluster.Join("web-1")
	t.Cleanup(func() {
		s.node.Process.Kill()
		if t.Failed() {
			t.Log(s.cluster.Logs())
		}
	})
	s.node.Start("")
	s.body = s.build(t, s)
}

// dies plays all victims with an app whose every command is the death of a program.
func (s *scene) dies(d death, table *killed) {
	s.death, s.sent, s.told = d, 0, map[string][]string{}
	s.put(s.spec)
	for _, v := range victims {
		if v.name == "rollback" {
			changed := s.spec
			changed.MinReadyS++
			s.put(changed)
		}
		table.add(s.play(v))
	}
	s.told[""] = []string{"app_stored", "app_stored", "app_rolled_back", "app_removed"}
	toldOnce(s.t, s.at(), s.cluster, api.ListEventsRequest{App: s.app.ID}, s.told)
}

// put stores the app of a death.
func (s *scene) put(spec api.AppSpec) {
	s.t.Helper()
	s.app = cluster.Must(s.cluster, api.PutApp, api.PutAppRequest{
		App: strings.ReplaceAll(s.at(), " ", "-"), AppSpec: spec, Placement: api.Placement{Node: s.node.ID},
	}).App
}

func (s *scene) at() string { return s.death.program + " " + s.death.point }

// play sends a command, sees the program die of it, starts it again and looks
// at what has become of the command.
func (s *scene) play(v victim) []string {
	began := time.Now()
	before := s.body.counts()
	write := api.WriteOptions{IdempotencyKey: rand.Text()}
	sent := s.kill(v, write)
	if err := v.send(s.cluster, write, s.app.Name); err != nil && !errors.Is(err, api.Conflict) {
		s.t.Errorf("%s: %s: the repeat: %v (first: %v)", s.at(), v.name, err, sent)
	}
	c := s.ended(v)
	if c.State != api.Succeeded {
		s.t.Errorf("%s: %s: the command is %s (%s): %+v", s.at(), v.name, c.State, c.Reason, c.Result)
	}
	did := s.effectOnce(v, before)
	s.isSo(v)
	return []string{
		s.stage, s.death.program, s.death.point, v.name, string(c.State), fmt.Sprint(c.Result.Attempt), did, string(v.leaves),
		time.Since(began).Round(100 * time.Millisecond).String(),
	}
}

// kill has the command be the death of a program, and starts it again.
func (s *scene) kill(v victim, w api.WriteOptions) (sent error) {
	s.t.Helper()
	sent = dieOf(s.t, s.death, s.cluster, s.node, func() error { return v.send(s.cluster, w, s.app.Name) })
	if s.both {
		s.node.Process.Kill()
		s.cluster.Process.Kill()
	}
	revive(s.cluster, s.node)
	return sent
}

// dieOf has what do does be the death of a program.
func dieOf(t *testing.T, d death, c *cluster.Cluster, n *cluster.Node, do func() error) (done error) {
	t.Helper()
	dying, arm := n.Process, n.CrashAt
	if d.program == "server" {
		dying, arm = c.Process, c.CrashAt
	}
	arm(d.point)
	done = do()
	if code, err := dying.Wait(wait.Timeout); err != nil || code != 137 {
		t.Fatalf("the %s was to die at %s: exit code %d, %v (%v)", d.program, d.point, code, err, done)
	}
	return done
}

// revive starts whoever is dead.
func revive(c *cluster.Cluster, nodes ...*cluster.Node) {
	if !c.Process.Running() {
		c.Start("")
	}
	for _, n := range nodes {
		if !n.Process.Running() {
			n.Start("")
		}
	}
}

// ended is the command that was sent last, once it has ended. There is one more than
// before.
func (s *scene) ended(v victim) (c api.CommandStatus) {
	s.t.Helper()
	s.sent++
	wait.For(s.t, "the end of the "+v.name, func() error {
		all := cluster.Must(s.cluster, api.ListCommands, api.ListCommandsRequest{App: s.app.ID}).Items
		if len(all) != s.sent {
			s.t.Fatalf("%s: %s: there are %d commands, want %d: %+v", s.at(), v.name, len(all), s.sent, all)
		}
		if c = all[0]; !c.State.Terminal() {
			return fmt.Errorf("it is %s, waiting on %s", c.State, c.WaitingOn)
		}
		return nil
	})
	s.told[c.ID] = commandTold
	return c
}

// effectOnce wants what the command does to have happened once, and says it.
func (s *scene) effectOnce(v victim, before map[string]int) (did string) {
	s.t.Helper()
	var all []string
	for _, action := range []string{"create", "start", "die", "destroy"} {
		want, n := v.effect[action], 0
		wait.For(s.t, v.name+"'s "+action, func() error {
			if n = s.body.counts()[action] - before[action]; n < want {
				return fmt.Errorf("%d times, want %d", n, want)
			}
			return nil
		})
		if n != want {
			s.t.Errorf("%s: %s: %s happened %d times, want %d", s.at(), v.name, action, n, want)
		}
		if n != 0 {
			all = append(all, fmt.Sprintf("%d %s", n, action))
		}
	}
	return strings.Join(all, ", ")
}

// isSo holds the server's word against what is there.
func (s *scene) isSo(v victim) {
	s.t.Helper()
	deployments := cluster.Must(s.cluster, api.ListDeployments, api.ListDeploymentsRequest{App: s.app.ID}).Items
	now := deployments[0]
	if now.State != v.leaves || (now.Instance == nil) != (v.leaves == api.DeploymentRemoved) {
		s.t.Fatalf("%s: %s: want the newest deployment to be %s, got %+v", s.at(), v.name, v.leaves, deployments)
	}
	if s.told[now.ID] == nil {
		s.told[now.ID] = []string{"deployment_waiting", "deployment_starting"}
		for _, old := range deployments[1:] {
			s.told[old.ID] = append(s.told[old.ID], "deployment_replaced")
		}
	}
	if state := "deployment_" + string(v.leaves); !slices.Contains(s.told[now.ID], state) {
		s.told[now.ID] = append(s.told[now.ID], state)
	}
	var all, up []string
	if v.leaves != api.DeploymentRemoved {
		all = append(all, now.Instance.ID)
		if app := cluster.Must(s.cluster, api.GetApp, api.AppRequest{App: s.app.ID}); !reflect.DeepEqual(app.Spec, now.Spec) {
			s.t.Errorf("%s: %s: the app is %+v, and what runs is %+v", s.at(), v.name, app.Spec, now.Spec)
		}
	}
	if v.leaves == api.DeploymentRunning {
		up = all
	}
	if allNow, upNow := s.body.instances(); !slices.Equal(all, allNow) || !slices.Equal(up, upNow) {
		s.t.Errorf("%s: %s: the node has the instances %v, of which %v run; the server says %v and %v", s.at(), v.name, allNow, upNow, all, up)
	}
}

// commandTold is what events say of a command that succeeds.
var commandTold = []string{"command_queued", "command_delivered", "command_acked", "command_succeeded"}

// toldOnce holds the events to each step of all that they are about.
func toldOnce(t *testing.T, at string, c *cluster.Cluster, which api.ListEventsRequest, want map[string][]string) {
	t.Helper()
	which.Limit = 200
	got := map[string][]string{}
	for _, e := range cluster.Must(c, api.ListEvents, which).Items {
		got[e.Subject] = append(got[e.Subject], e.Kind)
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%s: the events are %v, want %v", at, got, want)
	}
}

// killed is the table of what was tried and what became of it.
type killed struct {
	mu   sync.Mutex
	rows [][]string
}

func (k *killed) add(row []string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.rows = append(k.rows, row)
}

func (k *killed) String() string {
	k.mu.Lock()
	defer k.mu.Unlock()
	slices.SortFunc(k.rows, slices.Compare)
	var text strings.Builder
	w := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "\nSTAGE\tKILLED\tAT\tCOMMAND\tBECAME\tATTEMPTS\tEFFECT\tDEPLOYMENT\tTOOK")
	for _, row := range k.rows {
		fmt.Fprintln(w, strings.Join(row, "\t"))
	}
	w.Flush()
	return text.String()
}
