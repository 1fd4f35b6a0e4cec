package console

import (
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/e2e/harness/browser"
	"github.com/beckon-fleet/beckon/e2e/harness/engine"
	"github.com/beckon-fleet/beckon/e2e/harness/gitserver"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testbed"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// TestBuildFromGit deploys a repository from the console and watches the log of its
// build. It uses the real binaries, git and Docker.
func TestBuildFromGit(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	bed := testbed.New(t, suite.BinDir(t), engine.Docker)
	repo := gitserver.Start(t).Repo("team/site")
	commit := func(subject, command string) string {
		return repo.Commit(subject, map[string]string{"Dockerfile": "FROM " + testbed.BusyBox + "\nRUN " + command})
	}
	// The log also shows each command, so the test looks for text that appears only in
	// the command's output.
	commit("Never finish", "echo '"+hostileLogLine+"' $((6*7)); while sleep 1; do echo tick $((i+=1)); done")

	b := browser.New(t, bed.Server.URL)
	b.Open("/deploy/service")
	signIn(b, bed.Server.Token)
	b.Fill("[name=url]", repo.URL)
	b.Fill("[name=app]", "site")
	b.Fill("[name=node]", "node-1")
	b.Click("Review changes")
	b.Click("Deploy to 1 node")
	b.WaitForText("#log-lines > div", hostileLogLine+" 42")
	b.Click("Pause")
	b.WaitForText("#log-status", "Paused")
	shown := browser.Eval[int](b, `$$("#log-lines > div").length`)
	b.Click("Resume")
	b.Until(`$$("#log-lines > div").length >= %s`, shown+3)
	b.WaitForText("h1", "Running")
	b.Click("Cancel build")
	b.ClickOn("#dialog .primary")
	b.WaitForText("h1", "Canceled")
	b.WaitForText("#log-status", "End of log")
	b.Until(`$("#log-lines").innerText.match(/tick \d+/g).every((tick, i) => tick === "tick " + (i + 1))`)

	hash := commit("Finish "+hostileHostname, "echo result $((7*8))")
	bed.Beckon("deploy", "site", "--build", repo.URL, "--node", "node-1")
	b.Open("/apps/site/revisions")
	b.WaitForText("#revision-1", hash[:7]+" Finish "+hostileHostname)
	b.Open("/apps/site")
	b.Click("Rebuild and deploy")
	b.ClickOn("[name=no_cache]")
	b.ClickOn("#dialog .primary")
	b.WaitForText("#log-lines > div", "result 56")
	b.Click("View rollout")
	b.Until(`$$("#rollout h2", "revision 2")[0]?.innerText.includes("Completed")`)
}

func TestLongBuildLog(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	f := newFleet(t, time.Minute, func(f *fleet) { f.add(machine{name: "ops-1", site: "a", role: "ops", cores: 1}) })
	id, task := f.startBuild("site", gitserver.Start(t).Repo("team/site"), "First")
	task.Log(strings.Repeat("step\n", 6000) + strings.Repeat("wide", 400))

	b := browser.New(t, serveOnLoopback(t, f.Fleet))
	b.Open("/builds/" + id)
	signIn(b, f.Token)
	b.Until(`$("#log-lines").lastChild?.textContent.includes("wide")`)
	task.Log("last")
	task.Fail("exit code 1")
	b.WaitForText("#log-status", "Download it to see earlier lines")
	b.WaitForText(".failure-log", "last")
	b.Until(`$("#log-lines").childElementCount === 5000 && $("#log-lines").textContent.includes("last")`)
	b.Until(`$$("#log-lines").some((el) => el.scrollTop > 0 && el.scrollHeight - el.scrollTop - el.clientHeight < 30)`)
	if log := b.Download("Download", id+".log"); !strings.Contains(log, "RUN npm ci") {
		t.Errorf("the download lacks the first lines: %.500s", log)
	}
}
