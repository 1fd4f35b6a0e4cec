// Package cli implements the commands of the beckon binary, which [NewApp] lists.
// Most are clients of the operator API. The others use package servercli, which
// runs the server and lets "beckon backup FILE", "beckon restore" and "beckon check"
// (in backup.go) access the server's data directly.
//
// A file is named after its command: node.go has "beckon node", and node_drain.go has
// "beckon node drain". The commands share these files:
//
//   - invocation.go: the state of one run, API requests and flag parsing
//   - conventions.go: standard aliases and flags, based on a command's name
//   - list.go: paging and list commands
//   - print.go: tables, detail views and formatting
//   - retry.go: retries while the server is unreachable
//   - wait.go: waiting for commands, and time limits
//   - project.go and upload.go: loading Compose files and uploading local files
package cli
