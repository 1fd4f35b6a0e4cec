package console

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/browser"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

func TestDialogsWorkWithKeyboard(t *testing.T) {
	f, b := openConsoleWithShopApp(t, "/nodes/web-1")
	open := func(label string) {
		t.Helper()
		for presses := 0; browser.Eval[string](b, "document.activeElement.textContent") != label; presses++ {
			if presses == 30 {
				t.Fatalf("Tab does not reach %q", label)
			}
			b.Type(browser.Tab)
		}
		b.Type(browser.Enter)
		b.WaitForText("#dialog:focus-within", label)
	}

	open("Edit labels")
	b.Type("discarded=yes" + browser.Escape)
	b.WaitForText("main button:focus", "Edit labels")
	open("Edit labels")
	b.Type("rack=r7" + browser.Enter)
	b.WaitForText("main", "rack=r7")
	b.WaitForText("main button:focus", "Edit labels")

	// Pressing Enter twice must not confirm a destructive action.
	open("Drain")
	b.Type(browser.Enter)
	b.WaitForText("main button:focus", "Drain")
	if n := f.Node("web-1"); n.Availability != api.Schedulable || n.Labels["discarded"] != "" {
		t.Errorf("node is %s with labels %v, want no change from the closed dialogs", n.Availability, n.Labels)
	}
}

func TestBulkActionPreviewsSideEffects(t *testing.T) {
	f, b := openConsoleWithShopApp(t, "/nodes")
	expectRoles := func(want ...string) {
		t.Helper()
		for i, role := range want {
			if n := f.Node(fmt.Sprint("web-", i+1)); n.Labels["role"] != role {
				t.Fatalf("role of %s = %q, want %q", n.Name, n.Labels["role"], role)
			}
		}
	}
	selectNodes(b, "web-1", "web-2")
	b.WaitForText("#bulk-actions", "2 selected")
	b.Click("Edit labels")
	b.WaitForText("#dialog h2", "web-1, web-2")
	for _, role := range []string{"idle", "spare"} { // an edit requires another preview
		b.Fill("#dialog [name=set]", "role="+role)
		b.Until(`!$("[data-preview]")`)
		b.Click("Save")
		b.WaitForText("[data-preview]", "Remove: shop on web-1")
		b.WaitForText("[data-preview]", "Remove: shop on web-2")
		expectRoles("web", "web", "web")
	}

	b.Click("Save")
	b.WaitForText("#toast", "Labels saved")
	expectRoles("spare", "spare", "web")
	b.Until(`$$("#bulk-actions").length === 0`)
	wait.For(t, "the previewed removal", func() error {
		if images := f.machines["web-2"].docker.RunningImages(); len(images) > 0 {
			return fmt.Errorf("web-2 runs %v", images)
		}
		return nil
	})
}

func TestChartShowsValues(t *testing.T) {
	_, b := openConsoleWithShopApp(t, "/nodes/web-1")
	b.Hover("[data-chart]")
	b.WaitForText("#tooltip", "No data") // the node joined less than half an hour ago

	b.Click("15m")
	b.WaitForText("[aria-current]", "15m")
	b.Hover("[data-chart]")
	hovered := b.WaitForText("#tooltip", "CPU")
	if !regexp.MustCompile(`CPU:\s+[2-8]\d(\.\d+)?%`).MatchString(hovered) {
		t.Errorf("tooltip = %q, want a CPU usage near 50%%", hovered)
	}
	b.ClickOn("[data-chart]")
	b.Type(strings.Repeat(browser.ArrowLeft, 30))
	b.WaitForText("#tooltip", "No data")
	b.Hover("h1")
	b.Until(`$$("#tooltip").length === 0`)
}
