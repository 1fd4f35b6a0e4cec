package build

import (
	"fmt"
	"os/exec"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/engine"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testbed"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// startEndlessBuild starts a build of app whose step runs "sleep MARKER". marker is a
// large number of seconds that is unique to the test, so that waitForStepToExit can
// find the process.
func startEndlessBuild(t *testing.T, b *testbed.Testbed, app string, marker int, flags ...string) {
	t.Helper()
	b.Write(app+"/Dockerfile", dockerfile(fmt.Sprintf("RUN echo step-$((1+1)) && sleep %d", marker)))
	b.Beckon(append([]string{"deploy", app, "--build", app, "--detach"}, flags...)...)
	waitForLog(t, b, app, "step-2")
}

func waitForStepToExit(t *testing.T, marker int) {
	t.Helper()
	wait.For(t, "the build step to exit", func() error {
		if pids, _ := exec.Command("pgrep", "--full", fmt.Sprintf("sleep %d$", marker)).Output(); len(pids) > 0 {
			return fmt.Errorf("processes %s are running", pids)
		}
		return nil
	})
}

func TestCancelStopsBuildAndStartsNext(t *testing.T) {
	b := newNode(t)
	startEndlessBuild(t, b, "slow", 86401)
	writeShop(b, "v1")
	b.Beckon("deploy", "--detach")
	wait.For(t, "the second build to be queued", func() error {
		if tasks := listBuilds(b, "shop")[0].Tasks; len(tasks) != 1 || tasks[0].State != api.BuildQueued {
			return fmt.Errorf("tasks are %+v", tasks)
		}
		return nil
	})
	b.Beckon("build", "cancel", "slow")
	waitForBuild(t, b, "slow", api.BuildCanceled)
	waitForStepToExit(t, 86401)
	b.WaitForResponse(8080, "v1")
	b.BeckonFails("not found", "app", "show", "slow")
}

func TestBuildLimits(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	b := testbed.New(t, suite.BinDir(t), engine.Docker26) // older engines cannot limit memory
	b.Beckon("node", "builder", "enable", "node-1", "--memory", "64m")
	b.Write("app/Dockerfile", dockerfile("RUN dd if=/dev/zero of=/dev/null bs=512M count=1"))
	b.BeckonFails("ran out of memory", "deploy", "app", "--build", "app")
	b.Write("app/Dockerfile", dockerfile("RUN sleep 86402"))
	b.BeckonFails("timed out after 5s", "deploy", "app", "--build", "app", "--build-timeout", "5s")
	waitForStepToExit(t, 86402)
}

func TestRebootFailsBuildAndStartsNext(t *testing.T) {
	b := newNode(t)
	startEndlessBuild(t, b, "slow", 86403)
	writeShop(b, "v1")
	b.Beckon("deploy", "--detach")
	b.Node.Process.Kill()
	b.Engine.Kill()
	b.Engine.Start()
	b.Node.Start("")
	wantContains(t, "the message", waitForBuild(t, b, "slow", api.BuildFailed).Message, "interrupted")
	b.WaitForResponse(8080, "v1")
}

func TestBuildSurvivesServerCrash(t *testing.T) {
	b := newNode(t)
	writeShop(b, "v1", "RUN echo step-$((1+1)) && sleep 8 && echo step-$((1+2))")
	b.Beckon("deploy", "--detach")
	waitForLog(t, b, "shop", "step-2")
	b.Server.ServerProcess.Kill()
	b.Server.Start("")
	b.WaitForResponse(8080, "v1")
	wantContains(t, "the log", b.Beckon("build", "logs", "shop"), "step-2", "step-3")
}
