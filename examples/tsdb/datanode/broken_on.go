//go:build broken

package datanode

import "os"

// isFenceDisabled reports whether the environment variable TSDB_BROKEN disables the named safety
// check. This build is only for "make chaos" and must never run in a real cluster.
func isFenceDisabled(fence string) bool { return os.Getenv("TSDB_BROKEN") == fence }
