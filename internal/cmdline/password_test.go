package cmdline

import (
	"strings"
	"testing"
)

func TestPasswordsStayHidden(t *testing.T) {
	t.Setenv("HIDDEN_URL", "http://me:secret@px:2")
	for url, fine := range map[string]bool{
		"http://px:3128": true, "px:3128": true, "postgres://me@db:5432/beckon": true, "http://me:secret@px:2": true, "/run/x.sock": true,
		"http://me:secret@px": false, "me:secret@px": false, "http://me:se/cr@et@px": false, "postgres://db/x?user=me&password=secret": false, "host=db password=secret": false,
	} {
		err := Hidden("url", "HIDDEN_URL", "set HIDDEN_URL")(nil, url)
		if (err == nil) != fine || err != nil && (strings.Contains(err.Error(), "secret") || !strings.HasSuffix(err.Error(), "set HIDDEN_URL")) {
			t.Errorf("%s: %v", url, err)
		}
	}
}
