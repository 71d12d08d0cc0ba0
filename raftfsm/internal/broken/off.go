//go:build !broken

// Package broken injects deliberate bugs into builds with the tag "broken". The tests in
// cmd/metasrv/sim use such builds to prove that their checks detect the bugs.
package broken

// Has reports whether the named bug is injected. It is always false in normal builds.
func Has(string) bool { return false }
