package browser

import (
	"os"
	"path/filepath"

	"github.com/beckon-fleet/beckon/e2e/harness/wait"
	"github.com/chromedp/cdproto/browser"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
)

// Keys for [Browser.Type].
const (
	Tab       = kb.Tab
	Enter     = kb.Enter
	Escape    = kb.Escape
	ArrowLeft = kb.ArrowLeft
)

// locate waits for a matching element that nothing covers, scrolls to it and
// returns its center.
func (b *Browser) locate(selector, text string) (x, y float64) {
	b.t.Helper()
	point := poll[[2]float64](b, `$$(%s, %s).values().map((el) => {
		el.scrollIntoView({ block: "center", inline: "center" });
		const box = el.getClientRects()[0];
		const point = [box.x + box.width / 2, box.y + box.height / 2];
		return el.contains(document.elementFromPoint(...point)) && point;
	}).find(Boolean)`, selector, text)
	return point[0], point[1]
}

// Click clicks the first reachable link or button that contains label.
func (b *Browser) Click(label string) {
	b.t.Helper()
	run(b, chromedp.MouseClickXY(b.locate("a, button", label)))
}

// ClickOn clicks the first reachable element that matches selector.
func (b *Browser) ClickOn(selector string) {
	b.t.Helper()
	run(b, chromedp.MouseClickXY(b.locate(selector, "")))
}

// Hover moves the pointer to the center of an element.
func (b *Browser) Hover(selector string) {
	b.t.Helper()
	x, y := b.locate(selector, "")
	run(b, chromedp.MouseEvent(input.DispatchMouseEventTypeMouseMoved, x, y))
}

// Fill clicks a text field and replaces its contents, as pasting would.
func (b *Browser) Fill(selector, text string) {
	b.t.Helper()
	b.ClickOn(selector)
	Eval[any](b, "document.activeElement.select()")
	callDevTools(b, input.InsertText, input.InsertTextParams{Text: text})
}

// Type presses a key for each character.
func (b *Browser) Type(keys string) {
	b.t.Helper()
	run(b, chromedp.KeyEvent(keys))
}

// ChooseFile selects a local file in a file input.
func (b *Browser) ChooseFile(selector, path string) {
	b.t.Helper()
	b.locate(selector, "")
	run(b, chromedp.SetUploadFiles(selector, []string{path}))
}

// Download clicks a link and returns the contents of the file that it saves.
func (b *Browser) Download(label, filename string) string {
	b.t.Helper()
	dir := b.t.TempDir()
	callDevTools(b, browser.SetDownloadBehavior, browser.SetDownloadBehaviorParams{
		Behavior: browser.SetDownloadBehaviorBehaviorAllow, DownloadPath: dir,
	})
	b.Click(label)
	var data []byte
	wait.For(b.t, "the download", func() (err error) {
		data, err = os.ReadFile(filepath.Join(dir, filename)) // Chromium renames the file when it is complete
		return err
	})
	return string(data)
}
