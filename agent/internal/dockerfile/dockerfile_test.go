package dockerfile_test

import (
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/agent/internal/dockerfile"
)

func options() dockerfile.Options {
	return dockerfile.Options{
		Args:          map[string]string{"GIVEN": "given", "EVIL": "a\nFROM b"},
		BuildPlatform: "linux/amd64", TargetPlatform: "linux/arm/v7",
	}
}

func TestRewrite(t *testing.T) {
	for name, test := range map[string]struct{ in, want string }{
		"stages and scratch": {
			"FROM a AS One\nFROM one\nFROM scratch\nCOPY --from=0 / /\nCOPY --from=later / /\nFROM b as later",
			"FROM a@arm AS One\nFROM one\nFROM scratch\nCOPY --from=0 / /\nCOPY --from=later / /\nFROM b@arm as later",
		},
		"FROM sees only earlier stages": {"FROM a\nFROM b AS a\nFROM a", "FROM a@arm\nFROM b@arm AS a\nFROM a"},
		"arguments": {
			"ARG GIVEN=x A=\"r/$GIVEN\"\nARG B\nFROM ${A}:${B:-1}-$TARGETVARIANT\nARG A=no\nFROM $A",
			"ARG GIVEN=x A=\"r/$GIVEN\"\nARG B\nFROM r/given:1-v7@arm\nARG A=no\nFROM r/given@arm",
		},
		"undeclared argument":    {"FROM a$GIVEN", "FROM a@arm"},
		"argument names a stage": {"FROM a AS s-arm\nFROM s-$TARGETARCH", "FROM a@arm AS s-arm\nFROM s-arm"},
		"platform": {
			"FROM --platform=$BUILDPLATFORM a\nFROM a", "FROM --platform=$BUILDPLATFORM a@amd64\nFROM a@arm",
		},
		"line numbers": {"from \\\r\n a \\\r\n AS b\r\nRUN x", "FROM a@arm AS b\n\n\nRUN x"},
		"flags": {
			"FROM a\nCOPY --from=\"b\" / /\nRUN --mount=FROM=c,dst=/c \\\n --mount=dst=/d,from=cc --mount=from=c,dst=/e x",
			"FROM a@arm\nCOPY --from=\"b@arm\" / /\n" +
				"RUN --mount=FROM=c@arm,dst=/c \\\n --mount=dst=/d,from=cc@arm --mount=from=c@arm,dst=/e x",
		},
		"ONBUILD":  {"FROM a\nONBUILD COPY --from=b / /", "FROM a@arm\nONBUILD COPY --from=b@arm / /"},
		"heredoc":  {"FROM a\nRUN <<E\nFROM b\nE", "FROM a@arm\nRUN <<E\nFROM b\nE"},
		"frontend": {"# syntax=docker/dockerfile:1\nFROM a", "# syntax=docker/dockerfile:1\nFROM a@arm"},
	} {
		t.Run(name, func(t *testing.T) {
			file, err := dockerfile.Parse([]byte(test.in), options())
			if err != nil {
				t.Fatal(err)
			}
			replacements := map[dockerfile.Image]string{}
			for _, image := range file.Images() {
				replacements[image] = image.Reference + "@" + strings.Split(image.Platform, "/")[1]
			}
			if got, err := file.Rewrite(replacements); string(got) != test.want || err != nil {
				t.Errorf("got:\n%s\nwant:\n%s\nerror: %v", got, test.want, err)
			}
		})
	}
}

func TestFrontend(t *testing.T) {
	digest := "@sha256:" + strings.Repeat("a", 64)
	for directive, wantTag := range map[string]string{
		"docker/dockerfile":                      "1",
		"docker/dockerfile:1":                    "1",
		"docker.io/docker/dockerfile:1.4":        "1.4",
		"docker/dockerfile:1.12.1-labs":          "1.12.1-labs",
		"docker/dockerfile:1.3":                  "1",
		"docker/dockerfile:1.3-labs":             "1-labs",
		"docker/dockerfile:1.0-experimental":     "1",
		"docker/dockerfile:1.7" + digest:         "1.7",
		"docker/dockerfile" + digest:             "1",
		"docker/dockerfile-upstream:master-labs": "1-labs",
	} {
		file, err := dockerfile.Parse([]byte("# syntax="+directive+"\nFROM a"), options())
		if err != nil {
			t.Fatal(err)
		}
		if want := "docker.io/docker/dockerfile:" + wantTag; file.Frontend != want {
			t.Errorf("frontend for %s = %q, want %q", directive, file.Frontend, want)
		}
	}
}

func TestParseErrors(t *testing.T) {
	for in, want := range map[string]string{
		"RUN true":                                    "no FROM instruction",
		"FROM":                                        "line 1: expected FROM IMAGE",
		"ARG A\nFROM $A":                              "line 2: FROM $A is empty",
		"ARG EVIL\nFROM $EVIL":                        "neither a stage nor a valid image",
		"FROM a\nCOPY --from=$A / /":                  "line 2: \"$A\" is neither",
		"FROM --platform=\"linux/arm b AS\" a":        "invalid flag",
		"# syntax=example.com/frontend\nFROM a":       "is not allowed",
		"#!/bin/sh\n# syntax=evil/dockerfile\nFROM a": "is not allowed",
	} {
		if _, err := dockerfile.Parse([]byte(in), options()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Parse(%q) = %v, want %q", in, err, want)
		}
	}
}

func TestRewriteRejectsSplitReference(t *testing.T) {
	file, err := dockerfile.Parse([]byte("FROM scratch\nCOPY --from=ima\\\nge / /"), options())
	if err != nil {
		t.Fatal(err)
	}
	if out, err := file.Rewrite(map[dockerfile.Image]string{file.Images()[0]: "local"}); err == nil {
		t.Errorf("Rewrite() = %q, want an error", out)
	}
}
