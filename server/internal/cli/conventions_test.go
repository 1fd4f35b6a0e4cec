package cli

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

func TestCompletesNamesFromAllPages(t *testing.T) {
	f := newFakeServer(t)
	stub(f, api.ListNodes,
		api.Page[api.Node]{Items: []api.Node{{Name: "web-2"}, {Name: "db"}}, Next: "x"},
		api.Page[api.Node]{Items: []api.Node{{Name: "web-1"}}})
	code, out, errOut := runCLI("__complete", "--url", f.URL, "--token", "bkn_op_x", "node", "revoke", "w")
	checkOutput(t, "completion", code, out, errOut, 0, lines("web-1", "web-2"), "")
}

func TestOutputSanitizesTerminalEscapesFromServer(t *testing.T) {
	const hostile = "marker\x1b[2J\x1b]0;title\a\x1bc\u009b31m\u202e\x7f\r\b"
	f := newFakeServer(t)
	node := api.Node{Name: hostile, AgentVersion: hostile, Labels: map[string]string{hostile: hostile}}
	stub(f, api.ListNodes, api.Page[api.Node]{Items: []api.Node{node}})
	stub(f, api.GetApp, api.Errorf(api.NotFound, "%s", hostile))
	stub(f, api.ListEvents, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Has("follow") {
			writeProblem(w, api.Errorf(api.OperatorTokenInvalid, "revoked"))
			return
		}
		w.Header().Set("Content-Type", "application/json")
		json.NewEncoder(w).Encode(api.Page[api.Event]{Items: []api.Event{{ID: "e", Kind: hostile, Message: hostile}}})
	})
	for _, line := range []string{"node ls", "app show web", "event ls", "event ls --follow"} {
		for _, format := range []string{"table", "json"} {
			_, out, errOut := f.run(line + " -o " + format)
			if text := out + errOut; text != api.Printable(text) || !strings.Contains(text, "marker") {
				t.Errorf("%s -o %s printed %q, want the sanitized marker", line, format, text)
			}
		}
	}
	var page api.Page[api.Node]
	_, out, _ := f.run("node ls -o json")
	if err := json.Unmarshal([]byte(out), &page); err != nil || page.Items[0].Name != hostile {
		t.Errorf("escaping changed the JSON value: %s (%v)", out, err)
	}
}
