package cmdline

import (
	"strings"
	"testing"
)

func TestRejectPassword(t *testing.T) {
	t.Setenv("TEST_URL", "http://me:secret@px:2")
	for url, allowed := range map[string]bool{
		"http://px:3128":                          true,
		"px:3128":                                 true,
		"postgres://me@db:5432/beckon":            true,
		"http://me:secret@px:2":                   true, // comes from TEST_URL, not the command line
		"/run/x.sock":                             true,
		"http://me:secret@px":                     false,
		"me:secret@px":                            false,
		"http://me:se/cr@et@px":                   false,
		"postgres://db/x?user=me&password=secret": false,
		"host=db password=secret":                 false,
	} {
		err := RejectPassword("url", "TEST_URL", "set TEST_URL")(nil, url)
		if (err == nil) != allowed ||
			err != nil && (strings.Contains(err.Error(), "secret") || !strings.HasSuffix(err.Error(), "set TEST_URL")) {
			t.Errorf("RejectPassword(%q) = %v, want allowed = %v and no password in the error", url, err, allowed)
		}
	}
}
