package gitserver

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"net/http"
)

// Host is a kind of git host.
type Host string

// Git hosts.
const (
	GitHub Host = "GitHub"
	GitLab Host = "Gitlab"
	Gitea  Host = "Gitea"
)

// PushEvent returns the request that a host sends to a webhook after a push to ref,
// such as refs/heads/main. The payload is identical until the ref points to another
// commit.
func (r *Repo) PushEvent(host Host, webhookURL, secret, ref string) *http.Request {
	r.server.t.Helper()
	payload := map[string]any{"ref": ref, "after": r.Git("rev-parse", ref)}
	event := "push"
	if host == GitLab {
		event = "Push Hook"
		payload["project"] = map[string]string{"path_with_namespace": r.Name, "default_branch": "main"}
	} else {
		payload["repository"] = map[string]string{"full_name": r.Name, "default_branch": "main"}
	}
	body, err := json.Marshal(payload)
	r.server.check(err)
	req, err := http.NewRequest(http.MethodPost, webhookURL, bytes.NewReader(body))
	r.server.check(err)
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("X-"+string(host)+"-Event", event)
	mac := hmac.New(sha256.New, []byte(secret))
	mac.Write(body)
	switch signature := hex.EncodeToString(mac.Sum(nil)); host {
	case GitHub:
		req.Header.Set("X-Hub-Signature-256", "sha256="+signature)
	case Gitea:
		req.Header.Set("X-Gitea-Signature", signature)
	case GitLab:
		req.Header.Set("X-Gitlab-Token", secret)
	}
	return req
}
