package version

import (
	"strings"
	"testing"
)

func TestNormalize(t *testing.T) {
	for raw, want := range map[string]string{
		"":                            "0.0.0-dev",
		"  ":                          "0.0.0-dev",
		"v":                           "0.0.0-dev",
		"v1.2.3":                      "1.2.3",
		"1.2.3":                       "1.2.3",
		"v0.1.0-3-g0dd19de-dirty\n":   "0.1.0-3-g0dd19de-dirty",
		"1.2.3-rc.1+build.7":          "1.2.3-rc.1+build.7",
		"0dd19de":                     "0.0.0-dev+0dd19de",
		"0dd19de-dirty":               "0.0.0-dev+0dd19de-dirty",
		"my branch/1":                 "0.0.0-dev+my-branch-1",
		"1.2":                         "0.0.0-dev+1.2",
		"1.2.3\r\nX-Agent-Version: 9": "0.0.0-dev+1.2.3-X-Agent-Version-9",
	} {
		if got := normalize(raw); got != want {
			t.Errorf("normalize(%q) = %q, want %q", raw, got, want)
		}
	}
	if got := String(); got != "0.0.0-dev" {
		t.Errorf("String() = %q, want 0.0.0-dev", got)
	}
}

func TestFind(t *testing.T) {
	for content, want := range map[string]string{
		"":                                "",
		"no stamp":                        "",
		"beckon-version:1.2.3":            "",
		"\x00beckon-version:v1.2.3:text:": "1.2.3",
		"beckon-version:0dd19de:":         "0.0.0-dev+0dd19de",
		"beckon-version::":                "0.0.0-dev",
		"beckon-version:\x00 beckon-version:2.0.0:": "2.0.0",
	} {
		// The padding moves the stamp across the end of the first read.
		for _, padding := range []int{0, 64<<10 - 20, 64<<10 - 5, 200 << 10} {
			got, err := Find(strings.NewReader(strings.Repeat("x", padding) + content))
			if got != want || err != nil {
				t.Errorf("Find(%d bytes + %q) = %q, %v, want %q", padding, content, got, err, want)
			}
		}
	}
}

func TestString(t *testing.T) {
	t.Cleanup(func() { stamp = "" })
	if got := String(); got != "0.0.0-dev" {
		t.Errorf("String() without a stamp = %q, want 0.0.0-dev", got)
	}
	_, stamp, _ = strings.Cut(LinkerFlag("v2.0.0"), "=")
	if got := String(); got != "2.0.0" {
		t.Errorf("String() with stamp %q = %q, want 2.0.0", stamp, got)
	}
}
