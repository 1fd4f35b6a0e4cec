package markdown

import (
	"slices"
	"testing"
)

func TestLinksAndAnchorsIgnoreCodeBlocks(t *testing.T) {
	const doc Document = "# The `stop` command\n" +
		"```sh\n# comment [a](ignored.md)\n```\n" +
		"[b](guide.md#setup) [c](https://example.com)\n"
	if got, want := doc.RelativeLinks(), []string{"guide.md#setup"}; !slices.Equal(got, want) {
		t.Errorf("RelativeLinks() = %q, want %q", got, want)
	}
	if got, want := doc.Headings(), []string{"The `stop` command"}; !slices.Equal(got, want) {
		t.Errorf("Headings() = %q, want %q", got, want)
	}
	for id, want := range map[string]bool{"the-stop-command": true, "stop": false} {
		if got := doc.HasAnchor(id); got != want {
			t.Errorf("HasAnchor(%q) = %v, want %v", id, got, want)
		}
	}
}
