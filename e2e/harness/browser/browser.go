// Package browser drives headless Chromium with real mouse and keyboard input.
//
// A test fails if a page logs an error, throws an exception, violates its content
// security policy, contacts another origin or scrolls horizontally.
package browser

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	goruntime "runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/build"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
)

// Viewport sizes in CSS pixels.
const (
	PhoneWidth   = 360
	DesktopWidth = 1440
	height       = 900
)

// Browser is a Chromium process with a new profile and one tab. Its methods fail
// the test on error.
type Browser struct {
	t      testing.TB
	ctx    context.Context
	origin string
	width  int64

	mu       sync.Mutex
	allowed  []string
	problems []string
}

// New starts a browser for the site at origin, such as http://127.0.0.1:8080. It
// is [PhoneWidth] wide and accepts any certificate. Call New after starting the
// server, so that the browser closes first.
func New(t testing.TB, origin string) *Browser {
	t.Helper()
	ctx, stop := chromedp.NewExecAllocator(context.Background(), append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath(executable(t)), chromedp.StartTimeout(wait.Timeout),
		chromedp.DisableGPU, chromedp.IgnoreCertErrors,
		chromedp.NoSandbox, // the sandbox's setuid helper cannot run under ./launcher
		chromedp.Flag("no-proxy-server", true),
		chromedp.Flag("host-resolver-rules", "MAP * 127.0.0.1"), // nothing leaves the machine
		chromedp.Flag("force-prefers-reduced-motion", true),
	)...)
	t.Cleanup(stop)
	ctx, closeTab := chromedp.NewContext(ctx)
	b := &Browser{t: t, ctx: ctx, origin: origin}
	t.Cleanup(func() {
		b.mu.Lock()
		for _, problem := range b.problems {
			t.Errorf("browser: %s", problem)
		}
		b.mu.Unlock()
		closeTab()
	})
	if err := chromedp.Listen(ctx, b.observe); err != nil {
		t.Fatalf("start Chromium: %v", err)
	}
	b.SetWidth(PhoneWidth)
	return b
}

// executable returns the command that starts Chromium. On Linux, it builds ./launcher,
// a wrapper that hides network interface changes from Chromium.
func executable(t testing.TB) string {
	t.Helper()
	testenv.Tools(t, "chromium")
	if goruntime.GOOS != "linux" {
		return "chromium"
	}
	path := filepath.Join(t.TempDir(), "launcher")
	if err := build.Static("./e2e/harness/browser/launcher", path); err != nil {
		t.Fatal(err)
	}
	return path
}

// Allow ignores later problems whose description contains one of texts. Chromium
// logs every failed request, so a test that expects a failure must allow it,
// for example with "status of 400".
func (b *Browser) Allow(texts ...string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.allowed = append(b.allowed, texts...)
}

func (b *Browser) observe(event any) {
	switch e := event.(type) {
	case *log.EventEntryAdded: // includes content security policy violations
		if e.Entry.Level == "error" {
			b.report("%s (%s)", e.Entry.Text, e.Entry.URL)
		}
	case *runtime.EventConsoleAPICalled:
		if e.Type == "error" || e.Type == "assert" {
			for _, arg := range e.Args {
				b.report("console error: %s%s", arg.Value, arg.Description)
			}
		}
	case *runtime.EventExceptionThrown:
		b.report("%v", &chromedp.ExceptionError{ExceptionDetails: e.ExceptionDetails})
	case *network.EventRequestWillBeSent:
		if url := e.Request.URL; strings.HasPrefix(url, "http") && !strings.HasPrefix(url, b.origin+"/") {
			b.report("external request to %s", url)
		}
	case *page.EventJavascriptDialogOpening:
		b.report("%s dialog on %s", e.Type, e.URL)
		// The dialog blocks the page, so accept it. That needs a goroutine, because an
		// event listener must not wait for a DevTools command.
		go chromedp.Call(b.ctx, page.HandleJavaScriptDialog, page.HandleJavaScriptDialogParams{Accept: true})
	}
}

func (b *Browser) report(format string, args ...any) {
	problem := fmt.Sprintf(format, args...)
	b.mu.Lock()
	defer b.mu.Unlock()
	matches := func(text string) bool { return strings.Contains(problem, text) }
	if !slices.ContainsFunc(b.allowed, matches) && !slices.Contains(b.problems, problem) {
		b.problems = append(b.problems, problem)
	}
}

// Open loads a path of the site.
func (b *Browser) Open(path string) {
	b.t.Helper()
	run(b, chromedp.Navigate(b.origin+path))
	b.Until("true") // waits for the page to load
}

// SetWidth changes the width of the viewport.
func (b *Browser) SetWidth(pixels int64) {
	b.t.Helper()
	b.width = pixels
	run(b, chromedp.EmulateViewport(pixels, height))
	b.Until("innerWidth === %s", pixels)
}

// SetColorScheme sets the system's preference to "light" or "dark".
func (b *Browser) SetColorScheme(scheme string) {
	b.t.Helper()
	callDevTools(b, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
		Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}},
	})
}

// Screenshot writes a PNG image of the whole page.
func (b *Browser) Screenshot(path string) {
	b.t.Helper()
	// Enlarge the viewport instead of capturing beyond it, so that elements with
	// a fixed position also extend to the bottom of the page.
	if full := Eval[int64](b, "document.documentElement.scrollHeight"); full > height {
		run(b, chromedp.EmulateViewport(b.width, full))
		defer b.SetWidth(b.width)
	}
	image := callDevTools(b, page.CaptureScreenshot, page.CaptureScreenshotParams{OptimizeForSpeed: new(true)})
	if err := os.WriteFile(path, image.Data, 0o644); err != nil {
		b.t.Fatal(err)
	}
}

func try[T any](b *Browser, action chromedp.Action[T]) (T, error) {
	ctx, cancel := context.WithTimeout(b.ctx, wait.Timeout)
	defer cancel()
	return chromedp.Run(ctx, action)
}

func run[T any](b *Browser, action chromedp.Action[T]) T {
	b.t.Helper()
	result, err := try(b, action)
	if err != nil {
		b.t.Fatalf("browser: %v", err)
	}
	return result
}

func callDevTools[P, R any](b *Browser, command cdp.Command[P, R], params P) R {
	b.t.Helper()
	return run(b, func(ctx context.Context, target *chromedp.Target) (R, error) {
		return cdp.Call(ctx, target, command, params)
	})
}
