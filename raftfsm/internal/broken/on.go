//go:build broken

// Package broken injects deliberate bugs into test builds. The environment variable METASRV_BROKEN
// selects the bug. Only cmd/metasrv/sim may run such a build, never a real cluster.
package broken

import "os"

// Has reports whether METASRV_BROKEN selects the given fault.
func Has(fault string) bool { return os.Getenv("METASRV_BROKEN") == fault }
