package source_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/gitserver"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/source"
)

func TestFetchComposeProject(t *testing.T) {
	t.Parallel()
	f, r := servertest.New(t, servertest.SQLite(t)), gitserver.Start(t).Repo("shop")
	hash := r.Commit("first", map[string]string{
		"compose.yaml": fmt.Sprintf(`
services:
  web: {build: web, volumes: ["./conf:/conf:ro"]}
  worker: {build: "%s#:worker"}`, r.URL),
		"web/Dockerfile": "FROM web", "web/.env": "A=1", "worker/Dockerfile": "FROM worker", "conf/a": "1",
	})
	fetch := func(dryRun bool) source.Result {
		t.Helper()
		res, err := f.Sources.Fetch(t.Context(), source.Request{
			App: "shop", Compose: &api.ComposeSource{GitSource: api.GitSource{URL: r.URL}}, DryRun: dryRun,
		})
		if err != nil {
			t.Fatal(err)
		}
		return res
	}
	if plan := fetch(true); plan.Spec.Validate() != nil || f.Count(t, "FROM files") != 0 {
		t.Errorf("a dry run stored %d files, and Validate() = %v; want no files and no error",
			f.Count(t, "FROM files"), plan.Spec.Validate())
	}
	first := fetch(false)
	if err := first.Spec.Validate(); err != nil || first.Spec.Source.URL != r.URL ||
		f.Count(t, "FROM files WHERE encrypted") != 3 {
		t.Errorf("Spec = %+v, %v, want a valid spec with its source and 3 encrypted files", first.Spec, err)
	}
	if len(first.Commits) != 1 || first.Commits[0].Hash != hash {
		t.Errorf("Commits = %+v, want only %s", first.Commits, hash)
	}
	if len(first.Warnings) != 1 || !strings.HasPrefix(first.Warnings[0], "service web: .env") {
		t.Errorf("Warnings = %q, want one about .env", first.Warnings)
	}

	r.Commit("second", map[string]string{"worker/main": "new"})
	second := fetch(false)
	if second.Contexts["web"] != first.Contexts["web"] || second.Contexts["worker"] == first.Contexts["worker"] {
		t.Errorf("Contexts = %+v after %+v, want only that of worker changed", second.Contexts, first.Contexts)
	}
	if plan := fetch(true); !reflect.DeepEqual(plan.Spec, second.Spec) {
		t.Errorf("Spec of a dry run = %+v, want %+v", plan.Spec, second.Spec)
	}
	if left, _ := os.ReadDir(f.Config.CheckoutDir); len(left) > 0 {
		t.Errorf("checkouts remain: %v", left)
	}
}

func TestFetchExcludesSecretsFromStaticSite(t *testing.T) {
	testenv.SkipUnlessFull(t)
	f, r := servertest.New(t, servertest.SQLite(t)), gitserver.Start(t).Repo("site")
	r.Commit("first", map[string]string{
		"compose.yaml": "services: {web: {build: ., env_file: vars, secrets: [pw]}}\nsecrets: {pw: {file: pw}}",
		"index.html":   "", "vars": "A=1", "pw": "1",
	})
	res, err := f.Sources.Fetch(t.Context(), source.Request{
		App: "site", Compose: &api.ComposeSource{GitSource: api.GitSource{URL: r.URL}},
	})
	if got := fmt.Sprint(res.Warnings); err != nil ||
		!strings.Contains(got, "pw is excluded") || !strings.Contains(got, "vars is excluded") {
		t.Errorf("Fetch() = warnings %s, %v, want pw and vars excluded", got, err)
	}
}

func TestFetchRefusesUnsafeContent(t *testing.T) {
	testenv.SkipUnlessFull(t)
	f, host := servertest.New(t, servertest.SQLite(t)), gitserver.Start(t)
	const build, mount = "services: {web: {build: .}}", "services: {web: {image: a, volumes: ['./d:/d']}}"
	for i, tc := range []struct {
		files map[string]string
		want  string
	}{
		{map[string]string{"compose.yaml": build, ".dockerignore": "-> /etc/passwd"}, "not a path inside"},
		{map[string]string{"compose.yaml": build, "Dockerfile": "-> /etc/passwd"}, "not a path inside"},
		{map[string]string{"compose.yaml": mount, "d/.beckonignore": "-> /etc/passwd"}, "not a path inside"},
		{map[string]string{"compose.yaml": mount, "d/link": "-> /etc"}, "mount d: archive d: symbolic link link"},
		{map[string]string{
			"compose.yaml": "services: {web: {build: ., x-beckon: {build: {context: {file_id: file_1}}}}}",
		}, "cannot refer to uploads"},
	} {
		r := host.Repo(fmt.Sprint("shop", i))
		r.Commit("first", tc.files)
		_, err := f.Sources.Fetch(t.Context(), source.Request{
			App: "shop", Compose: &api.ComposeSource{GitSource: api.GitSource{URL: r.URL}},
		})
		if !errors.Is(err, api.Invalid) || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("Fetch(%q) = %v, want invalid with %q", tc.files, err, tc.want)
		}
	}
}

func TestAtMostTwoDryRunsRunConcurrently(t *testing.T) {
	t.Parallel()
	f := servertest.New(t, servertest.SQLite(t))
	ctx, cancel := context.WithCancel(t.Context())
	fetch := func(ctx context.Context, log func(string)) {
		_, err := f.Sources.Fetch(ctx, source.Request{
			Compose: &api.ComposeSource{GitSource: api.GitSource{URL: "https://git.example.com/shop"}},
			DryRun:  true, Log: log,
		})
		if !errors.Is(err, context.Canceled) {
			t.Errorf("Fetch() = %v, want it to be canceled", err)
		}
	}
	// Each dry run starts the next while it is in progress.
	fetch(ctx, func(string) {
		fetch(ctx, func(string) {
			cancel()
			fetch(ctx, func(string) { t.Error("a third dry run started") })
		})
	})
}
