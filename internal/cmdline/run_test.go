package cmdline

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
	"github.com/urfave/cli/v2"
)

// sampleApp returns an app with nested commands and several kinds of flags.
// Every command runs action, which by default prints the parsed values.
func sampleApp(action cli.ActionFunc) *cli.App {
	if action == nil {
		action = func(c *cli.Context) error {
			_, err := fmt.Fprintf(c.App.Writer, "%s args=%q url=%s label=%q force=%v json=%v wait=%v\n",
				c.Command.Name, c.Args().Slice(), c.String("url"),
				c.StringSlice("label"), c.Bool("force"), JSON(c), c.Duration("wait"))
			return err
		}
	}
	flags := func() []cli.Flag {
		return []cli.Flag{
			&cli.BoolFlag{Name: "force", Usage: "Skip safety checks"},
			&cli.StringSliceFlag{Name: "label", Usage: "Filter by label `K=V`"},
			&cli.DurationFlag{Name: "wait", Usage: "Wait for `DURATION`", Value: 30 * time.Second},
		}
	}
	data := func() cli.Flag { return &cli.StringFlag{Name: "data", Required: true} }
	return &cli.App{
		Name:    "sample",
		Usage:   "A sample app",
		Version: "1.2.3",
		Flags: []cli.Flag{
			OutputFlag(), &cli.StringFlag{Name: "url", EnvVars: []string{"SAMPLE_URL"}, Usage: "Server `URL`"},
		},
		Commands: []*cli.Command{
			{Name: "node", Usage: "Manage nodes", Subcommands: []*cli.Command{
				{Name: "list", Usage: "List nodes", Flags: flags(), Action: action},
				{Name: "show", Usage: "Show a node", Flags: flags(), Action: action, ArgsUsage: "NODE"},
			}},
			{Name: "run", Usage: "Run a command", ArgsUsage: "[HOST] WORD...", Action: action, Flags: []cli.Flag{
				&cli.StringFlag{Name: "set", Required: true, EnvVars: []string{"SAMPLE_SET"}},
			}},
			{Name: "serve", Usage: "serve", Action: action, Flags: append(flags(), data()), Subcommands: []*cli.Command{
				{Name: "token", Usage: "Create a token", Action: action, Flags: append(flags()[1:], data())},
			}},
		},
	}
}

func runApp(app *cli.App, args ...string) (code int, stdout, stderr string) {
	var out, errOut bytes.Buffer
	code = Run(app, append([]string{"sample"}, args...), &out, &errOut)
	return code, out.String(), errOut.String()
}

func TestFlagsInAnyPosition(t *testing.T) {
	defaults := "label=[] force=false json=false wait=30s\n"
	for line, want := range map[string]string{
		"node list":                     `list args=[] url= ` + defaults,
		"node show web-1":               `show args=["web-1"] url= ` + defaults,
		"node show --force=false web-1": `show args=["web-1"] url= ` + defaults,
		"node show -- --force":          `show args=["--force"] url= ` + defaults,
		"node show -":                   `show args=["-"] url= ` + defaults,
		"node show help":                `show args=["help"] url= ` + defaults,
		"node show url":                 `show args=["url"] url= ` + defaults,
		"node list --url --force":       `list args=[] url=--force ` + defaults,
		"serve token --data d":          `token args=[] url= ` + defaults,
		"serve --data d token":          `token args=[] url= ` + defaults,

		"node show web-1 -o json": `show args=["web-1"] url= ` +
			"label=[] force=false json=true wait=30s\n",
		"node -o json show web-1": `show args=["web-1"] url= ` +
			"label=[] force=false json=true wait=30s\n",
		"--output=json node show web-1": `show args=["web-1"] url= ` +
			"label=[] force=false json=true wait=30s\n",
		"node show web-1 --force --wait 1m": `show args=["web-1"] url= ` +
			"label=[] force=true json=false wait=1m0s\n",
		"node show -force web-1 -url http://x": `show args=["web-1"] url=http://x ` +
			"label=[] force=true json=false wait=30s\n",
		"node list --label a=1,b --label=b=2 --url u": `list args=[] url=u ` +
			`label=["a=1,b" "b=2"] force=false json=false wait=30s` + "\n",
		"node show --wait 1s -- -o": `show args=["-o"] url= ` +
			"label=[] force=false json=false wait=1s\n",
		"serve --force --data d": `serve args=[] url= ` +
			"label=[] force=true json=false wait=30s\n",
		"serve --data d token --force --wait 2s": `token args=[] url= ` +
			"label=[] force=true json=false wait=2s\n",
		"serve token --label a=1 --data d --label b=": `token args=[] url= ` +
			`label=["a=1" "b="] force=false json=false wait=30s` + "\n",
		"run --set s -- a --b -o json": `run args=["a" "--b" "-o" "json"] url= ` +
			"label=[] force=false json=false wait=0s\n",
	} {
		code, out, errOut := runApp(sampleApp(nil), strings.Fields(line)...)
		if code != 0 || out != want || errOut != "" {
			t.Errorf("%s: exit code %d\n got %swant %s%s", line, code, out, want, errOut)
		}
	}
}

func TestUsageErrors(t *testing.T) {
	for line, want := range map[string]string{
		"":                      `missing command (available: node, run, serve)`,
		"nod":                   `unknown command "nod" (available: node, run, serve)`,
		"node":                  `node: missing command (available: list, show)`,
		"node shw web-1":        `node: unknown command "shw" (available: list, show)`,
		"serve tokn":            `serve: unknown command "tokn" (available: token)`,
		"node show":             `node show: missing argument NODE`,
		"node show a b":         `node show: unexpected argument "b"`,
		"node list a":           `node list: unexpected argument "a"`,
		"node show a --bogus":   `node show: unknown flag --bogus`,
		"node show --bogus=1 a": `node show: unknown flag --bogus`,
		"--bogus node show a":   `unknown flag --bogus`,
		"node --force show a":   `node: unknown flag --force`,
		"node show a -x":        `node show: unknown flag -x`,
		"node show a --wait":    `node show: --wait requires a value`,
		"node show a --wait soon": `node show: invalid value "soon" for flag --wait: ` +
			`expected a duration such as 30s, 2m or 1h`,
		"node show a --force=maybe": `node show: invalid boolean value "maybe" for --force: expected true or false`,
		"run a":                     `run: missing flag --set`,
		"run run":                   `run: missing flag --set`,
		"serve":                     `serve: missing flag --data`,
		"serve token":               `serve token: missing flag --data`,
		"run --set s":               `run: missing argument WORD`,
		"node list --version":       `node list: unknown flag --version`,
		"node list --label":         `node list: --label requires a value`,

		"node list --force --force=false":  `node list: --force cannot be specified more than once`,
		"node show --wait 1s a --wait=2s":  `node show: --wait cannot be specified more than once`,
		"--url a node list --url a":        `node list: --url cannot be specified more than once`,
		"node list -o table --output json": `node list: --output cannot be specified more than once`,
		"serve --data a token --data b":    `serve token: --data cannot be specified more than once`,
	} {
		code, out, errOut := runApp(sampleApp(nil), strings.Fields(line)...)
		lines := strings.Split(strings.TrimSuffix(errOut, "\n"), "\n")
		if code != 2 || out != "" || lines[0] != "sample: "+want {
			t.Errorf("%q: exit %d, stdout %q, stderr\n%swant %s", line, code, out, errOut, want)
		}
		if len(lines) != 2 || !strings.HasPrefix(lines[1], "hint: sample ") {
			t.Errorf("%q: got %q, want one hint line", line, lines[1:])
		}
	}
	_, _, errOut := runApp(sampleApp(nil), "node", "show")
	want := "hint: sample node show [OPTIONS] NODE (see sample node show --help)\n"
	if !strings.HasSuffix(errOut, want) {
		t.Errorf("got %q, want it to end with %q", errOut, want)
	}
}

func TestInvalidOutputFormat(t *testing.T) {
	code, out, errOut := runApp(sampleApp(nil), "node", "show", "a", "-o", "yaml")
	want := "sample: --output: invalid format \"yaml\" (expected table or json)\n"
	if code != 2 || out != "" || errOut != want {
		t.Errorf("exit %d, stdout %q, stderr %q; want exit 2, stderr %q", code, out, errOut, want)
	}
}

func TestFlagValuesKeepWhitespaceAndCommas(t *testing.T) {
	app := sampleApp(nil)
	app.Command("node").Command("show").Flags = []cli.Flag{AllowEmptyItems(&cli.StringSliceFlag{Name: "label"})}
	_, out, errOut := runApp(app, "node", "show", " n ", "--url", " u,v ",
		"--label", " a=1, b \n", "--label=\t", "--label", "")
	want := `show args=[" n "] url= u,v  label=[" a=1, b \n" "\t" ""] `
	if !strings.HasPrefix(out, want) {
		t.Errorf("stdout = %q, want prefix %q; stderr: %s", out, want, errOut)
	}
}

func TestRequiredFlagFromEnvironment(t *testing.T) {
	t.Setenv("SAMPLE_SET", "s")
	if code, out, errOut := runApp(sampleApp(nil), "run", "a"); code != 0 || !strings.HasPrefix(out, `run args=["a"]`) {
		t.Errorf("exit %d, stdout %q, stderr %q; want the command to run", code, out, errOut)
	}
}

func TestHelpAndVersion(t *testing.T) {
	t.Setenv("SAMPLE_URL", "http://secret.example")
	for line, want := range map[string][]string{
		"--help": {
			"A sample app\n", "Usage: sample [OPTIONS] COMMAND\n", "  node ",
			"--output FORMAT, -o FORMAT", `(default: "table")`, "[$SAMPLE_URL]", "  130 ",
		},
		"help":        {"A sample app\n"},
		"-h":          {"A sample app\n"},
		"node --help": {"\nManage nodes\n", "  show  Show a node\n"},
		"help node":   {"\nManage nodes\n"},
		"node help":   {"\nManage nodes\n"},
		"node show --help": {
			"\nShow a node\n", "Usage: sample node show [OPTIONS] NODE\n",
			"--label K=V", "(repeatable)", "(default: 30s)", "--url URL",
		},
		"help node show":       {"\nShow a node\n"},
		"node help show":       {"\nShow a node\n"},
		"node show a -h":       {"\nShow a node\n"},
		"node show -o json -h": {"\nShow a node\n"},
		"serve --help":         {"Usage: sample serve [OPTIONS] [COMMAND]\n", "(required)"},
		"--version":            {"sample 1.2.3\n"},
	} {
		code, out, errOut := runApp(sampleApp(nil), strings.Fields(line)...)
		if code != 0 || errOut != "" {
			t.Errorf("%s: exit %d, stderr %q", line, code, errOut)
		}
		for _, part := range want {
			if !strings.Contains(out, part) {
				t.Errorf("%s: help does not contain %q:\n%s", line, part, out)
			}
		}
		if strings.Contains(out, "secret.example") {
			t.Errorf("%s: help leaks the value of an environment variable:\n%s", line, out)
		}
	}
}

// runFailing runs a command whose action returns err.
func runFailing(err error, args ...string) (code int, stdout, stderr string) {
	return runApp(sampleApp(func(*cli.Context) error { return err }), append([]string{"node", "list"}, args...)...)
}

func requestError(t *testing.T, address string) error {
	t.Helper()
	c := client.New(address, &http.Transport{}, nil)
	_, err := client.Call(t.Context(), c, api.GetStatus, api.StatusRequest{})
	if err == nil {
		t.Fatal("request succeeded, want an error")
	}
	return fmt.Errorf("get status: %w", err)
}

func TestExitCodes(t *testing.T) {
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "Access\x1b[2J denied", http.StatusForbidden)
	}))
	defer proxy.Close()
	secure := httptest.NewUnstartedServer(http.NotFoundHandler())
	secure.Config.ErrorLog = log.New(io.Discard, "", 0)
	secure.StartTLS()
	defer secure.Close()
	closed := httptest.NewServer(nil)
	closed.Close()
	httpsToPlain := strings.Replace(proxy.URL, "http:", "https:", 1)
	httpToTLS := strings.Replace(secure.URL, "https:", "http:", 1)
	for name, c := range map[string]struct {
		err           error
		exit          int
		code, message string
	}{
		"api not found": {api.Errorf(api.NotFound, "node x not found"), 4, "not_found", "node x not found\n"},
		"api wrapped":   {fmt.Errorf("show: %w", api.Errorf(api.NameTaken, "taken")), 5, "name_taken", "taken\n"},
		"api token": {
			api.Errorf(api.OperatorTokenInvalid, "wrong token"), 3,
			"operator_token_invalid", "beckon server token --data DIR",
		},
		"api upgrade":  {api.Errorf(api.UpgradeRequired, "too old"), 7, "upgrade_required", "too old\n"},
		"api revoked":  {api.Errorf(api.NodeRevoked, "revoked"), 77, "node_revoked", "revoked\n"},
		"api internal": {api.Errorf(api.Internal, "failed"), 1, "internal", "failed\n"},
		"api unknown":  {&api.Error{Code: "future_code", Detail: "new"}, 1, "future_code", "new\n"},
		"usage":        {Usagef("--x is invalid"), 2, "usage", "--x is invalid\n"},
		"failed":       {Failedf("1 of 2 failed"), 1, "failed", "1 of 2 failed\n"},
		"timed out":    {TimedOutf("still running"), 8, "timed_out", "still running\n"},
		"other":        {errors.New("disk failure"), 1, "failed", "disk failure\n"},
		"missing file": {
			fmt.Errorf("read: %w", &os.PathError{Op: "open", Path: "x", Err: syscall.ENOENT}), 1, "failed", "open x",
		},
		"hint":                {WithHint(errors.New("broken"), "fix it"), 1, "failed", "broken\nhint: fix it\n"},
		"canceled, no signal": {context.Canceled, 1, "failed", "context canceled\n"},
		"proxy error page":    {requestError(t, proxy.URL), 6, "unreachable", "proxy settings"},
		"refused":             {requestError(t, closed.URL), 6, "unreachable", "cannot reach " + closed.URL + ": "},
		"refused hint":        {requestError(t, closed.URL), 6, "unreachable", "running and listening"},
		"unknown CA":          {requestError(t, secure.URL), 6, "unreachable", "BECKON_CA_SHA256"},
		"TLS to plain":        {requestError(t, httpsToPlain), 6, "unreachable", "use http:// instead of https://"},
		"plain to TLS":        {requestError(t, httpToTLS), 6, "unreachable", "use https:// instead of http://"},
		"TLS alert":           {Unreachable(tls.AlertError(40)), 6, "unreachable", "check the address"},
		"custom exit code": {
			&Error{Exit: 42, Code: "child", Detail: "the child failed"}, 42, "child", "the child failed\n",
		},
		"child process error": {exec.Command("false").Run(), 1, "failed", "exit status 1\n"},
	} {
		exit, out, errOut := runFailing(c.err)
		if exit != c.exit || out != "" || !strings.HasPrefix(errOut, "sample: ") ||
			!strings.Contains(errOut, c.message) || strings.Contains(errOut, "\x1b") {
			t.Errorf("%s: exit %d, want %d; stdout %q, stderr %q", name, exit, c.exit, out, errOut)
		}
		exit, out, errOut = runFailing(c.err, "-o", "json")
		var problem struct{ Code, Detail string }
		err := json.Unmarshal([]byte(errOut), &problem)
		if err != nil || exit != c.exit || out != "" || problem.Code != c.code || problem.Detail == "" {
			t.Errorf("%s as JSON: exit %d, stdout %q, stderr %q, %v", name, exit, out, errOut, err)
		}
	}
}

func TestJSONErrors(t *testing.T) {
	_, _, errOut := runFailing(api.Errorf(api.NotFound, "node <x> not found"), "-o=json")
	want := `{"type":"/problems/not_found","title":"Not Found","status":404,` +
		`"detail":"node <x> not found","code":"not_found","action":"give_up"}` + "\n"
	if errOut != want {
		t.Errorf("got %s, want %s", errOut, want)
	}
	for _, line := range []string{
		"node shw -o json", "-o json --bogus", "node list --bogus --output=json", "node show --wait x -o json",
	} {
		code, out, errOut := runApp(sampleApp(nil), strings.Fields(line)...)
		var got Error
		err := json.Unmarshal([]byte(errOut), &got)
		if err != nil || code != 2 || out != "" || got.Code != "usage" || got.Hint == "" {
			t.Errorf("%s: exit %d, stdout %q, stderr %q", line, code, out, errOut)
		}
	}
	_, _, errOut = runApp(sampleApp(nil), "node", "list", "--bogus", "--", "-o", "json")
	if !strings.HasPrefix(errOut, "sample: ") {
		t.Errorf("stderr = %q, want plain text because -o follows --", errOut)
	}
}

func TestInterrupt(t *testing.T) {
	interrupted := func(c *cli.Context) error {
		if err := syscall.Kill(os.Getpid(), syscall.SIGINT); err != nil {
			return err
		}
		<-c.Context.Done()
		return WithHint(fmt.Errorf("wait: %w", c.Context.Err()), "still running")
	}
	code, out, errOut := runApp(sampleApp(interrupted), "node", "list")
	if code != 130 || out != "" || errOut != "sample: interrupted\nhint: still running\n" {
		t.Errorf("exit %d, stdout %q, stderr %q", code, out, errOut)
	}
	graceful := func(c *cli.Context) error {
		if err := syscall.Kill(os.Getpid(), syscall.SIGTERM); err != nil {
			return err
		}
		<-c.Context.Done()
		return nil
	}
	if code, _, errOut := runApp(sampleApp(graceful), "node", "list"); code != 0 || errOut != "" {
		t.Errorf("graceful shutdown: exit %d, stderr %q; want exit 0 and no output", code, errOut)
	}
}

func TestSecondSignalTerminatesProcess(t *testing.T) {
	if os.Getenv("SAMPLE_HANGS") != "" {
		Run(sampleApp(func(c *cli.Context) error {
			fmt.Println("started")
			<-c.Context.Done()
			fmt.Println("canceled")
			select {}
		}), []string{"sample", "node", "list"}, os.Stdout, os.Stderr)
	}
	p, err := proc.Start(proc.Spec{
		Name:   "sample",
		LogDir: t.TempDir(),
		Path:   os.Args[0],
		Args:   []string{"-test.run", "^TestSecondSignalTerminatesProcess$"},
		Env:    proc.Environ("SAMPLE_HANGS=1"),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)
	waitForOutput := func(word string) {
		t.Helper()
		wait.For(t, word, func() error {
			if !strings.Contains(p.Stdout(), word) {
				return fmt.Errorf("stdout %q, stderr %q", p.Stdout(), p.Stderr())
			}
			return nil
		})
	}
	waitForOutput("started")
	if err := p.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	waitForOutput("canceled")
	wait.For(t, "process exit", func() error {
		if !p.Running() {
			return nil
		}
		// Keep signaling, because the handler may not be uninstalled yet.
		return cmp.Or(p.Signal(syscall.SIGTERM), errors.New("still running"))
	})
	if code, err := p.Wait(wait.Timeout); code != 128+int(syscall.SIGTERM) || err != nil {
		t.Errorf("Wait() = %d, %v; want termination by SIGTERM", code, err)
	}
}

func TestWriteErrors(t *testing.T) {
	reader, writer, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer writer.Close()
	reader.Close()
	var errOut bytes.Buffer
	if code := Run(sampleApp(nil), []string{"sample", "node", "list"}, writer, &errOut); code != 0 || errOut.Len() > 0 {
		t.Errorf("closed stdout: exit %d, stderr %q; want exit 0 and no output", code, errOut.String())
	}
	failed := func(c *cli.Context) error {
		fmt.Fprintln(c.App.Writer, "table")
		return Failedf("action failed")
	}
	if code := Run(sampleApp(failed), []string{"sample", "node", "list"}, writer, &errOut); code != 1 {
		t.Errorf("closed stdout and failed action: exit %d, want 1", code)
	}
	if code := Run(sampleApp(failed), []string{"sample", "node", "list"}, io.Discard, writer); code != 1 {
		t.Errorf("closed stderr: exit %d, want 1", code)
	}
	full, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
	if err != nil {
		testenv.SkipOrFailInCI(t, "run this on Linux: "+err.Error())
	}
	defer full.Close()
	errOut.Reset()
	code := Run(sampleApp(nil), []string{"sample", "node", "list"}, full, &errOut)
	if code != 1 || !strings.Contains(errOut.String(), "no space left") {
		t.Errorf("full disk: exit %d, stderr %q", code, errOut.String())
	}
}

// This test needs a subprocess because the runtime handles a closed pipe on
// file descriptor 1 specially.
func TestClosedStdoutDoesNotKillProcess(t *testing.T) {
	if os.Getenv("SAMPLE_CHILD") != "" {
		os.Exit(Run(sampleApp(nil), []string{"sample", "node", "list"}, os.Stdout, os.Stderr))
	}
	reader, writer, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	reader.Close()
	child := exec.Command(os.Args[0], "-test.run=^TestClosedStdoutDoesNotKillProcess$")
	child.Env = append(os.Environ(), "SAMPLE_CHILD=1")
	var errOut bytes.Buffer
	child.Stdout, child.Stderr = writer, &errOut
	err = child.Run()
	writer.Close()
	if err != nil || errOut.Len() > 0 {
		t.Errorf("child error = %v, stderr %q; want success and no output", err, errOut.String())
	}
}

func TestPrintable(t *testing.T) {
	if got := Printable("a\x1b[31mb\r\nc\td\x00\u202eé"); got != "ab\nc\tdé" {
		t.Errorf("Printable() = %q, want control sequences removed", got)
	}
}

func TestIsTerminalInspectsUnderlyingFile(t *testing.T) {
	device, err := os.Open(os.DevNull)
	if err != nil {
		t.Fatal(err)
	}
	defer device.Close()
	for w, want := range map[io.Writer]bool{device: true, io.Discard: false} {
		if got := IsTerminal(&errorTrackingWriter{w: w}); got != want {
			t.Errorf("IsTerminal(%T) = %v, want %v", w, got, want)
		}
	}
}

func TestEmptyFlagValue(t *testing.T) {
	for _, flag := range [][]string{{"--url", ""}, {"--url="}, {"--label", ""}, {"--wait="}} {
		code, _, errOut := runApp(sampleApp(nil), append([]string{"node", "list"}, flag...)...)
		if code != 2 || !strings.Contains(errOut, "must not be empty") {
			t.Errorf("%q: exit %d, stderr %q; want a usage error", flag, code, errOut)
		}
	}
	app := sampleApp(nil)
	app.Flags = append(app.Flags, AllowEmpty(&cli.StringFlag{Name: "user"}),
		&cli.StringFlag{Name: "group", Usage: `Must not be ""`})
	if code, _, _ := runApp(app, "node", "list", "--group", ""); code != 2 {
		t.Errorf("flag without AllowEmpty: exit %d, want 2", code)
	}
	if code, _, errOut := runApp(app, "node", "list", "--user", ""); code != 0 {
		t.Errorf("flag with AllowEmpty: exit %d, stderr %q; want success", code, errOut)
	}
}

func TestFlagsOfWrappedCommandAreNotParsed(t *testing.T) {
	app := sampleApp(func(c *cli.Context) error { return Failedf("%v", c.Args().Slice()) })
	app.Command("run").ArgsUsage = "[CMD...]"
	_, _, got := runApp(app, strings.Fields("run --set s echo -o json --help -- x")...)
	if want := "sample: [echo -o json --help -- x]\n"; got != want {
		t.Errorf("stderr = %q, want %q", got, want)
	}
}
