package docs

import (
	"cmp"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/e2e/harness/markdown"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/repofile"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// protocolChecks compare the API reference with the code. extract returns the
// documented and actual values, keyed by name. mutation is a text replacement
// that the check must detect, which proves that it reads the document.
var protocolChecks = []struct {
	name     string
	extract  func(markdown.Document, apiSource) (document, code map[string]string)
	mutation [2]string
}{
	{"operator codes", extractOperatorErrorCodes, [2]string{"| `not_found` | 404 |", "| `not_found` | 410 |"}},
	{"agent codes", extractAgentErrorCodes, [2]string{"| 403 | `stop` |", "| 403 | `retry` |"}},
	{"event kinds", extractEventKinds, [2]string{"| `node_offline` |", "| `node_down` |"}},
	{"kinds", extractCommandKinds, [2]string{"| 1 | 1 h |", "| 1 | 2 h |"}},
	{
		"transitions", extractStateTransitions,
		[2]string{"| `queued` | `delivered`, ", "| `queued` | `acked`, `delivered`, "},
	},
	{"endpoints", extractEndpoints, [2]string{"| `POST /agent/v1/join` | 201 |", "| `POST /agent/v1/join` | 200 |"}},
	{
		"scopes", extractScopes,
		[2]string{"| `GET /api/v1/status` | 200 | read |", "| `GET /api/v1/status` | 200 | operate |"},
	},
	{"paths", extractPaths, [2]string{"$BECKON_URL/api/v1/status", "$BECKON_URL/api/v1/state"}},
	{"enums", extractEnums, [2]string{"| `succeeded` |", "| `successful` |"}},
	{"limits", extractLimits, [2]string{"| 7 d |", "| 8 d |"}},
	{"tiers", extractTiers, [2]string{"| 2 | deploy |", "| 2 | manage |"}},
	{"capabilities", extractCapabilities, [2]string{"| `app-volumes` |", "| `volumes` |"}},
	{"crash points", extractCrashPoints, [2]string{"| agent | `journaled` |", "| agent | `logged` |"}},
	{"wire constants", extractWireConstants, [2]string{"1.3.6.1.4.1.32473.2451.1", "1.3.6.1.4.1.32473.2451.2"}},
	{"vector", extractEnvelopeVector, [2]string{"seq              1796029976715", "seq              1796029976716"}},
}

// Request and response fields are not checked here. They are documented in the
// generated OpenAPI files.
func TestProtocolMatchesCode(t *testing.T) {
	text := repofile.Read(t, "PROTOCOL.md", "docs/operator-api.md", "docs/monitoring.md",
		"docs/apps.md", "docs/health.md")
	source := parseAPI(t)
	for _, c := range protocolChecks {
		t.Run(c.name, func(t *testing.T) {
			for _, problem := range differences(c.extract(markdown.Document(text), source)) {
				t.Error(problem)
			}
			if !strings.Contains(text, c.mutation[0]) {
				t.Fatalf("mutation target %q not found in the documents", c.mutation[0])
			}
			mutated := strings.ReplaceAll(text, c.mutation[0], c.mutation[1])
			if len(differences(c.extract(markdown.Document(mutated), source))) == 0 {
				t.Errorf("check does not detect %q in place of %q", c.mutation[1], c.mutation[0])
			}
		})
	}
}

// The guides refer to the OpenAPI files for field descriptions, so every api type
// that they name must have a schema there.
func TestCitedTypesHaveOpenAPISchemas(t *testing.T) {
	source := repofile.Read(t, "api/*.go")
	typeName := regexp.MustCompile("`([A-Z]\\w+)`|\\b(\\w+(?:Payload|Result))\\b")
	for doc, openAPI := range map[string]string{
		"PROTOCOL.md":          "schema/openapi/agent.yaml",
		"docs/operator-api.md": "schema/openapi/operator.yaml",
	} {
		_, schemas, _ := strings.Cut(repofile.Read(t, openAPI), "\n  schemas:")
		for _, m := range typeName.FindAllStringSubmatch(repofile.Read(t, doc), -1) {
			name := cmp.Or(m[1], m[2])
			isType := strings.Contains(source, "\ntype "+name+" struct")
			if isType && !strings.Contains(schemas, "\n    "+name+":\n") {
				t.Errorf("%s names the type %s, which has no schema in %s", doc, name, openAPI)
			}
		}
	}
}

// The documented example must verify the envelope and reject a modified seq.
func TestEnvelopeOpenSSLExample(t *testing.T) {
	testenv.Tools(t, "bash", "openssl", "jq", "basenc")
	text := repofile.Read(t, "PROTOCOL.md")
	script := markdown.Document(text).Block("test: openssl")
	vector, _ := extractEnvelopeVector(markdown.Document(text), apiSource{})
	out, err := runScript(t, script)
	wantOutput := []string{vector["key id"] + "\n", vector["sha256 of input"], "Signature Verified Successfully"}
	for _, want := range wantOutput {
		if err != nil || !strings.Contains(out, want) {
			t.Fatalf("example output lacks %q (error: %v):\n%s", want, err, out)
		}
	}
	out, err = runScript(t, strings.ReplaceAll(script, `"seq":1796029976715`, `"seq":1796029976716`))
	if err == nil || strings.Contains(out, "Verified Successfully") {
		t.Errorf("example accepted a modified seq:\n%s", out)
	}
}

// runScript runs a bash script in an empty directory and returns its output.
func runScript(t *testing.T, script string, env ...string) (string, error) {
	cmd := exec.CommandContext(t.Context(), "bash", "-euo", "pipefail", "-c", script)
	cmd.Dir = t.TempDir()
	cmd.Env = proc.Environ(append(env, "no_proxy=*")...)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func differences(document, code map[string]string) (problems []string) {
	if len(code) == 0 {
		return []string{"extracted nothing from the code: update this check"}
	}
	for name, want := range code {
		if got, ok := document[name]; !ok {
			problems = append(problems, fmt.Sprintf("%s is undocumented; the code has %q", name, want))
		} else if got != want {
			problems = append(problems, fmt.Sprintf("%s: documented as %q, but the code has %q", name, got, want))
		}
	}
	for name := range document {
		if _, ok := code[name]; !ok {
			problems = append(problems, name+" is documented but not in the code")
		}
	}
	slices.Sort(problems)
	return problems
}

// normalizeQuantity converts "15 min" to "15m0s" and "200 bytes" to "200".
func normalizeQuantity(cell string) string {
	number, unit, _ := strings.Cut(cell, " ")
	n, err := strconv.ParseInt(number, 10, 64)
	length, ok := map[string]time.Duration{
		"s": time.Second, "min": time.Minute, "h": time.Hour, "d": 24 * time.Hour,
	}[unit]
	if err != nil || !ok {
		return number
	}
	return (time.Duration(n) * length).String()
}

func yesNo(b bool) string { return map[bool]string{true: "yes", false: "no"}[b] }

// agentAndOperatorRows returns the rows of a table that is split between the agent and
// operator documents.
func agentAndOperatorRows(d markdown.Document, marker string) []markdown.Row {
	return append(d.Table(marker+": agent"), d.Table(marker+": operator")...)
}

// errorCodes returns the codes of the given endpoints, plus those that belong to
// no endpoint of either API, such as routing errors.
func errorCodes(endpoints []api.AnyEndpoint) []api.Code {
	all := slices.Concat(api.AgentEndpoints, api.OperatorEndpoints)
	return slices.DeleteFunc(api.Codes(), func(c api.Code) bool {
		returns := func(e api.AnyEndpoint) bool { return slices.Contains(e.Describe().Codes(), c) }
		return slices.ContainsFunc(all, returns) && !slices.ContainsFunc(endpoints, returns)
	})
}

func extractAgentErrorCodes(d markdown.Document, _ apiSource) (document, code map[string]string) {
	document, code = map[string]string{}, map[string]string{}
	for _, r := range d.Table("codes: agent") {
		for _, name := range markdown.CodeSpans(r.Cells["codes"]) {
			document[name] = r.Cells["status"] + ", " + r.Cells["action"]
		}
	}
	for _, c := range errorCodes(api.AgentEndpoints) {
		code[string(c)] = fmt.Sprintf("%d, `%s`", c.Status(), c.Action())
	}
	return document, code
}

// extractEventKinds checks that the documented event kinds exist.
func extractEventKinds(d markdown.Document, _ apiSource) (document, code map[string]string) {
	document, code = map[string]string{}, map[string]string{}
	for _, r := range d.Table("event kinds") {
		for _, kind := range markdown.CodeSpans(r.First) {
			document[kind] = ""
			if slices.Contains(api.EventKinds(), kind) {
				code[kind] = ""
			}
		}
	}
	return document, code
}

func extractOperatorErrorCodes(d markdown.Document, _ apiSource) (document, code map[string]string) {
	document, code = map[string]string{}, map[string]string{}
	for _, r := range d.Table("codes: operator") {
		action := strings.Trim(r.Cells["action"], "`")
		document[r.Name()] = fmt.Sprintf("%s, %s, exit %s: %s",
			r.Cells["status"], action, r.Cells["exit"], r.Cells["meaning"])
	}
	for _, c := range errorCodes(api.OperatorEndpoints) {
		code[string(c)] = fmt.Sprintf("%d, %s, exit %d: %s", c.Status(), c.Action(), c.ExitCode(), c.Description())
	}
	return document, code
}

func extractCommandKinds(d markdown.Document, _ apiSource) (document, code map[string]string) {
	document, code = map[string]string{}, map[string]string{}
	for _, r := range d.Table("kinds") {
		heading := strings.Contains(string(d), "# `"+r.Name()+"`\n")
		document[r.Name()] = fmt.Sprintf("%s, %s, tier %s, %s, %s, supersedes %s, own heading %s",
			r.Cells["payload"], r.Cells["result"],
			r.Cells["tier"], normalizeQuantity(r.Cells["timeout"]),
			r.Cells["recovery"], r.Cells["supersedes"], yesNo(heading))
	}
	for _, k := range api.Kinds {
		payload, result := k.Types()
		code[k.Name()] = fmt.Sprintf("%s, %s, tier %d, %v, %s, supersedes %s, own heading yes",
			payload.Name(), result.Name(), k.Tier(), k.Timeout(), k.RecoveryPolicy(), yesNo(k.Supersedes()))
	}
	return document, code
}

func extractStateTransitions(d markdown.Document, s apiSource) (document, code map[string]string) {
	document, code = map[string]string{}, map[string]string{}
	for _, r := range d.Table("transitions") {
		to := markdown.CodeSpans(r.Cells["next states"])
		slices.Sort(to)
		document[r.Name()] = fmt.Sprintf("%v, terminal %s, never ran %s", to, r.Cells["terminal"], r.Cells["never ran"])
	}
	for _, from := range s.values["State"] {
		to := slices.DeleteFunc(slices.Sorted(slices.Values(s.values["State"])), func(to string) bool {
			return !api.State(from).CanTransitionTo(api.State(to))
		})
		code[from] = fmt.Sprintf("%v, terminal %s, never ran %s",
			to, yesNo(api.State(from).Terminal()), yesNo(api.State(from).NeverRan()))
	}
	return document, code
}

// extractEndpoints compares the first listed status of each endpoint, which is
// the one returned without the wait parameter.
func extractEndpoints(d markdown.Document, s apiSource) (document, code map[string]string) {
	document = map[string]string{}
	for _, r := range agentAndOperatorRows(d, "endpoints") {
		document[r.Name()], _, _ = strings.Cut(r.Cells["success"], ",")
	}
	return document, s.endpoints
}

// extractScopes compares the token scope that each operator endpoint requires.
func extractScopes(d markdown.Document, _ apiSource) (document, code map[string]string) {
	document, code = map[string]string{}, map[string]string{}
	for _, r := range d.Table("endpoints: operator") {
		document[r.Name()] = r.Cells["scope"]
	}
	for _, e := range api.OperatorEndpoints {
		endpoint := e.Describe()
		code[endpoint.Method+" "+endpoint.Path] = cmp.Or(string(endpoint.Scope), "none")
	}
	return document, code
}

// extractPaths checks that every API path mentioned in the text exists.
func extractPaths(d markdown.Document, s apiSource) (document, code map[string]string) {
	document, code = map[string]string{}, map[string]string{}
	for _, path := range regexp.MustCompile(`/(?:agent|api)/v1/[a-z][\w{}$/-]*`).FindAllString(string(d), -1) {
		document[path] = ""
		for endpoint := range s.endpoints {
			_, pattern, _ := strings.Cut(endpoint, " ")
			expr := regexp.MustCompile(`\{\w+\}`).ReplaceAllString(pattern, `[^/]+`)
			if regexp.MustCompile(`^` + expr + `$`).MatchString(path) {
				code[path] = ""
			}
		}
	}
	return document, code
}

// extractEnums compares each table marked "values: TYPE" with the constants of
// that type. The table for Outcome is required.
func extractEnums(d markdown.Document, s apiSource) (document, code map[string]string) {
	document, code = map[string]string{}, map[string]string{}
	tables := d.Tables("values")
	for name, rows := range tables {
		for _, r := range rows {
			document[name+" "+r.Name()] = strings.Join(markdown.CodeSpans(r.Cells["command state"]), "")
		}
	}
	for name, values := range s.values {
		for _, v := range values {
			if tables[name] != nil {
				code[name+" "+v] = ""
			}
			if name == "Outcome" {
				code[name+" "+v] = string(api.Outcome(v).State())
			}
		}
	}
	return document, code
}

func extractLimits(d markdown.Document, s apiSource) (document, code map[string]string) {
	document = map[string]string{}
	for _, r := range agentAndOperatorRows(d, "limits") {
		document[r.Name()] = normalizeQuantity(r.Cells["value"])
	}
	return document, s.limits
}

func extractTiers(d markdown.Document, _ apiSource) (document, code map[string]string) {
	document, code = map[string]string{}, map[string]string{}
	for _, r := range d.Table("tiers") {
		document[r.Cells["name"]] = r.First
	}
	for tier, name := range map[api.Tier]string{
		api.TierObserve: "observe", api.TierOperate: "operate", api.TierDeploy: "deploy", api.TierManage: "manage",
	} {
		code[name] = strconv.Itoa(int(tier))
	}
	return document, code
}

func extractCapabilities(d markdown.Document, _ apiSource) (document, code map[string]string) {
	document, code = map[string]string{}, map[string]string{}
	for _, r := range d.Table("capabilities") {
		document[r.Name()] = ""
	}
	for _, name := range slices.Concat(api.Capabilities(), api.KubeCapabilities()) {
		code[name] = ""
	}
	return document, code
}

func extractCrashPoints(d markdown.Document, s apiSource) (document, code map[string]string) {
	document, code = map[string]string{}, map[string]string{}
	for _, r := range agentAndOperatorRows(d, "crash points") {
		for _, name := range markdown.CodeSpans(r.Cells["crash point"]) {
			document[r.First+" "+name] = ""
		}
	}
	for process, names := range s.crashPoints {
		for _, name := range names {
			code[process+" "+name] = ""
		}
	}
	return document, code
}

// extractWireConstants checks that each wire constant appears in a code span.
func extractWireConstants(d markdown.Document, _ apiSource) (document, code map[string]string) {
	document, code = map[string]string{}, map[string]string{}
	for _, value := range []string{
		seal.SignerUsage.String(), string(seal.TagCommand), string(seal.TagTrust),
		string(seal.TagConfig), string(seal.TagRevoked), string(seal.TagSecrets),
		string(seal.TagAccess), string(seal.TagRoutes), string(seal.TagPeers),
		string(seal.TagAudit), string(seal.TagAuditHead),
		api.ServerName, api.HeaderProtocol, api.HeaderAgentVersion,
		api.HeaderAgentSession, api.HeaderProtocolMin, api.HeaderProtocolMax, api.HeaderRequestID,
		api.StreamOpening, api.StreamOpen, api.StreamReconnect,
		api.StreamCursors, api.StreamReplaced, api.StreamRevoked,
	} {
		code[value] = ""
		if strings.Contains(string(d), "`"+value+"`") {
			document[value] = ""
		}
	}
	return document, code
}

// extractEnvelopeVector recomputes the documented envelope example from its
// seed.
func extractEnvelopeVector(d markdown.Document, _ apiSource) (document, code map[string]string) {
	document = map[string]string{}
	for line := range strings.Lines(d.Block("vector: envelope")) {
		words := strings.Fields(line)
		document[strings.Join(words[:len(words)-1], " ")] = words[len(words)-1]
	}
	document["envelope"] = regexp.MustCompile(`(?m)^\{"data".*\}$`).FindString(d.Block("test: openssl"))
	var e api.Envelope
	seed, err := hex.DecodeString(document["seed"])
	if json.Unmarshal([]byte(document["envelope"]), &e) != nil || err != nil || len(seed) != ed25519.SeedSize {
		return document, nil
	}
	private := ed25519.NewKeyFromSeed(seed)
	public := private.Public().(ed25519.PublicKey)
	node := document["node id"]
	signed := seal.Signer{ID: seal.KeyID(public), Private: private}.Sign(seal.TagCommand, node, e.Seq, []byte(e.Data))
	prefix := fmt.Appendf(nil, "%s%c%c%s", seal.TagCommand, 0, len(node), node)
	for shift := 56; shift >= 0; shift -= 8 {
		prefix = append(prefix, byte(e.Seq>>shift))
	}
	input := sha256.Sum256(append(slices.Clip(prefix), e.Data...))
	data, err := json.Marshal(signed)
	if err != nil || seal.Verify(e, seal.TagCommand, node, seal.Keys{signed.Key: public}) != nil {
		return document, nil
	}
	return document, map[string]string{
		"seed":            hex.EncodeToString(seed),
		"public key":      hex.EncodeToString(public),
		"key id":          signed.Key,
		"tag":             string(seal.TagCommand),
		"node id":         node,
		"seq":             strconv.FormatInt(e.Seq, 10),
		"prefix":          hex.EncodeToString(prefix),
		"data length":     strconv.Itoa(len(e.Data)),
		"sha256 of input": hex.EncodeToString(input[:]),
		"signature":       hex.EncodeToString(signed.Signature),
		"envelope":        string(data),
	}
}
