version: "2"

run:
  build-tags: [faults]

linters:
  default: none
  enable:
    - funlen
    - gochecknoinits
    - godox
    - govet
    - ineffassign
    - misspell
    - reassign
    - revive
    - staticcheck
    - unused
  settings:
    funlen:
      lines: 80
      statements: -1
    misspell:
      locale: US
    reassign:
      patterns: [".*"]
    revive:
      rules:
        - name: exported
          arguments: [disable-stuttering-check]
        - name: package-comments
    staticcheck:
      checks: [all, -QF*, -ST1000, -ST1003, -ST1016, -ST1020, -ST1021, -ST1022]
  exclusions:
    rules:
      - path: _test\.go
        linters: [funlen, reassign]

formatters:
  enable: [gofumpt]

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
