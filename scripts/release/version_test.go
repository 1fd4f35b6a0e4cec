package main

import "testing"

func TestDebianVersion(t *testing.T) {
	for version, want := range map[string]string{
		"1.2.3":                 "1.2.3",
		"1.2.3-rc.1":            "1.2.3~rc.1",
		"1.2.3-beta-2+build.7":  "1.2.3~beta.2+build.7",
		"1.2.3-dirty":           "1.2.3+dirty",
		"1.2.3-4-g0dd19de":      "1.2.3+4.g0dd19de",
		"1.2.3-rc.1-4-g0dd19de": "1.2.3~rc.1+4.g0dd19de",
		"0.0.0-dev+abc":         "0.0.0~dev+abc",
		"0.0.0-dev+abc-dirty":   "0.0.0~dev+abc.dirty",
	} {
		if got := debianVersion(version); got != want {
			t.Errorf("debianVersion(%q) = %q, want %q", version, got, want)
		}
	}
}

func TestReleaseVersion(t *testing.T) {
	if got, err := releaseVersion("v1.2.3-rc.1"); got != "1.2.3-rc.1" || err != nil {
		t.Errorf("releaseVersion(v1.2.3-rc.1) = %q, %v, want 1.2.3-rc.1", got, err)
	}
	for _, version := range []string{"1.2", "latest", "1.2.3 -X a=b", "1.2.3-", "../1.2.3"} {
		if got, err := releaseVersion(version); err == nil {
			t.Errorf("releaseVersion(%q) = %q, want an error", version, got)
		}
	}
}
