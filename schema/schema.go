// Package schema embeds the database migrations and the OpenAPI documents.
package schema

import "embed"

// Files contains the following:
//
//   - sql/NNNN_name.sql: the migrations, shared by SQLite and PostgreSQL and
//     numbered from 0001 without gaps. Never edit a merged migration.
//   - sql.golden and sql.postgres.golden: the expected schema of each database
//     after all migrations.
//   - openapi/agent.yaml and openapi/operator.yaml: generated from package api
//     by "make generate".
//
// To regenerate the golden files, set BECKON_TEST_POSTGRES and run
//
//	go test ./server/internal/store -run Golden -update
//
//go:embed sql/*.sql sql.golden sql.postgres.golden openapi/*.yaml
var Files embed.FS
