package event

import "regexp"

var idPattern = regexp.MustCompile(`^evt_[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`)

// ValidID reports whether id is a well-formed event ID. The event need not
// exist: a client may resume after one that has since been pruned.
func ValidID(id string) bool { return idPattern.MatchString(id) }
