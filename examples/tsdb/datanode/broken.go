//go:build !broken

package datanode

// isFenceDisabled reports whether the named safety check is disabled, which is never true in a
// normal build. "make chaos" disables checks with the build tag "broken", to verify that it detects
// the resulting bugs.
func isFenceDisabled(string) bool { return false }
