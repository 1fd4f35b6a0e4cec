package compose

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/sirupsen/logrus"

	"github.com/beckon-fleet/beckon/api"
)

// fileReferences are Compose files that try to read a file named target.
var fileReferences = []string{
	withService(`env_file: target`),
	withService(`env_file: [{path: target, required: false}]`),
	withService(`ENV_FILE: [{path: target}]`),
	withService(`label_file: target`),
	withService(`<<: {env_file: target}`),
	withService(`env_file: !override [target]`),
	withService(`!!binary ZW52X2ZpbGU=: target`),
	withService(`extends: {file: target, service: a}`),
	withService(`pre_start: [{command: a, env_file: target}]`),
	withService(`volumes: ["./target:/a"]`),
	withService(`volumes: ["~/target:/a"]`),
	withService("") + "\ninclude: [target]",
	withService("") + "\n---\ninclude: [target]",
	withService("") + "\njobs: {j: {extends: {file: target, service: a}}}",
	`{services: {a: {image: a, configs: [c]}}, configs: {c: {file: target}}}`,
	`{services: {a: {image: a, secrets: [s]}}, secrets: {s: {file: target}}}`,
}

func TestDocumentCannotAccessFiles(t *testing.T) {
	t.Setenv("HOME", chdirToNewProject(t, map[string]string{"target": ""}))
	for _, document := range fileReferences {
		must(t, os.Remove("target"))
		_, without := LoadDocument(t.Context(), "app", document, nil)
		must(t, os.WriteFile("target", []byte("services: {a: {image: a}}"), 0o600))
		_, with := LoadDocument(t.Context(), "app", document, nil)
		if !errors.Is(with, api.Invalid) || fmt.Sprint(with) != fmt.Sprint(without) {
			t.Errorf("%s\nerror = %v with the file and %v without, want the same refusal",
				document, with, without)
		}
	}
}

func TestDocumentCannotAccessEnvironment(t *testing.T) {
	chdirToNewProject(t, map[string]string{".env": "NUM=leaked"})
	t.Setenv("NUM", "leaked")
	t.Setenv("COMPOSE_PROFILES", "debug")
	for _, env := range []string{`[NUM, "A=$NUM${B:-$NUM}"]`, `{NUM: , A: $NUM}`} {
		variables := map[string]string{}
		p, err := LoadDocument(t.Context(), "app", withService("environment: "+env), variables)
		must(t, err)
		wantYAML(t, p.Spec.Services["web"].Env, `A: ""`)
		wantYAML(t, variables, `{}`)
	}
	_, err := LoadDocument(t.Context(), "app", withService("secrets: [key]"), nil)
	wantError(t, err, "NUM is not set")
}

func TestDocumentExpansionIsBounded(t *testing.T) {
	aliases := "x-0: &a0 [a]\n"
	for i := range 9 {
		aliases += fmt.Sprintf("x-%d: &a%[1]d [%s]\n", i+1, strings.Repeat(fmt.Sprintf("*a%d, ", i), 9))
	}
	var links strings.Builder
	for i := range 600 {
		fmt.Fprintf(&links, `"db:a%d", `, i)
	}
	big := strings.Repeat("a", 100_000)
	for _, test := range [][2]string{
		{aliases, "too large"},
		{"x-a: [" + strings.Repeat("a, ", 2000) + "]", "list has more"},
		{"? " + big + "\n: [a]", "too large"},
		{"x-a: &a [*a]", "too large"},
		{"x-a: &a " + big + "\nx-b: [" + strings.Repeat("*a, ", 1000) + "]", "too large"},
		{"x-a: " + strings.Repeat("$BIG", 1000), "too large"},
		{"x-a: " + strings.Repeat("${A:-", 9000) + strings.Repeat("}", 9000), "too large"},
		{strings.Repeat("a: 1\n", 1000), "duplicate key"},
		{withService(`networks: [a, b], links: [` + links.String() + `]`), "too many links"},
		{withService(`ports: ["$RANGE"]`), "port ranges"},
		{withService(`ports: [1-1500, 1-1500/udp]`), "port ranges"},
		{`jobs: {a: {ports: [1-65535]}}`, "port ranges"},
	} {
		variables := map[string]string{"BIG": big, "RANGE": "1-65535"}
		_, err := LoadDocument(t.Context(), "app", test[0], variables)
		wantError(t, err, test[1])
	}
}

func TestEnabledProfilesAreBounded(t *testing.T) {
	variables := map[string]string{"COMPOSE_PROFILES": strings.Repeat("a,", 2000)}
	_, err := LoadDocument(t.Context(), "app", withService("profiles: [a]"), variables)
	wantError(t, err, "profiles can be enabled")
}

func TestComposeGoDoesNotLog(t *testing.T) {
	var log strings.Builder
	defer logrus.SetOutput(logrus.StandardLogger().Out)
	logrus.SetOutput(&log)
	p, err := LoadDocument(t.Context(), "app", withService("user: $UNSET"), nil)
	must(t, err)
	wantWarnings(t, p, "UNSET")
	wantSame(t, log.String(), "")
}

func FuzzLoadDocument(f *testing.F) {
	for _, document := range fileReferences {
		f.Add(document)
	}
	for keys := range conversions {
		f.Add(withService(keys))
	}
	const canary = "value-from-the-server-environment"
	f.Setenv("UNSET", canary)
	f.Fuzz(func(t *testing.T, document string) {
		p, err := LoadDocument(t.Context(), "app", document, map[string]string{"NUM": "3"})
		if strings.Contains(fmt.Sprint(p, err), canary) && !strings.Contains(document, canary) {
			t.Fatal("LoadDocument() read the environment")
		}
		if err != nil {
			wantError(t, err, "")
			return
		}
		wantYAML(t, p.Uploads, `{}`)
		checkRoundTrip(t, p.Spec, p.Placement, p.Rollout)
	})
}
