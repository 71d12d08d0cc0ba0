// Package property runs property tests from the base seed. It is apart from package seed, so that
// only property tests link rapid.
package property

import (
	"flag"
	"strconv"
	"sync"
	"testing"

	"pgregory.net/rapid"

	"github.com/metasrv/metasrv/internal/seed"
)

// seedFlagOnce guards the flag -rapid.seed, which all tests of a process share.
var seedFlagOnce sync.Once

// Check is like rapid.Check, but begins with the seed of seed.One. The flag -rapid.seed takes
// precedence, because rapid names that flag when a test fails.
func Check(t *testing.T, property func(*rapid.T)) {
	t.Helper()
	first := seed.One(t)
	seedFlagOnce.Do(func() {
		if value := flag.Lookup("rapid.seed").Value; value.String() == "0" {
			if err := value.Set(strconv.FormatUint(first, 10)); err != nil {
				t.Fatal(err)
			}
		}
	})
	rapid.Check(t, property) //nolint:forbidigo // the one seeded call
}
