// Package property runs rapid property tests with a deterministic seed. It is separate from package
// seed, so that only property tests link rapid.
package property

import (
	"flag"
	"strconv"
	"sync"
	"testing"

	"pgregory.net/rapid"

	"github.com/metasrv/metasrv/internal/devtools/seed"
)

// seedFlagOnce guards the flag -rapid.seed, which all tests of a process share.
var seedFlagOnce sync.Once

// Check is like rapid.Check, but takes its seed from seed.ForSingleRun. The -rapid.seed flag takes
// precedence, so that the replay command in rapid's failure messages works.
func Check(t *testing.T, property func(*rapid.T)) {
	t.Helper()
	first := seed.ForSingleRun(t)
	seedFlagOnce.Do(func() {
		if value := flag.Lookup("rapid.seed").Value; value.String() == "0" {
			if err := value.Set(strconv.FormatUint(first, 10)); err != nil {
				t.Fatal(err)
			}
		}
	})
	rapid.Check(t, property) //nolint:forbidigo // the one seeded call
}
