//go:build !broken

package store

// isFenceDisabled reports whether the named safety check is disabled, which is never true in a
// normal build. The chaos test disables checks with the build tag "broken", to prove that the test
// detects the resulting bugs.
func isFenceDisabled(string) bool { return false }
