package regionsim

import (
	"strings"
	"testing"
	"time"
)

// The disk of the only spare datanode is read-only for a long time. Meanwhile the datanode fails to
// take a replica again and again, so metasrv avoids it. The replica must be rebuilt there soon
// after the disk is repaired.
func TestOnlySpareNodeIsNotAvoidedForLong(t *testing.T) {
	readOnly := kind{name: "read-only", make: func(f *fault) {
		set := func(on bool) {
			f.mu.Lock()
			defer f.mu.Unlock()
			f.node(1).readOnly = on
			f.event("node 1: read-only disk: %t", on)
		}
		set(true)
		f.pause(20 * time.Minute)
		set(false)
	}}
	s := &schedule{
		nodes: 3, tables: []uint32{3}, rates: []float64{1, 1, 1}, latency: time.Millisecond, timeouts: defaults,
		events: []event{{kind: readOnly}},
	}
	if o := run(t, s); len(o.problems) > 0 {
		t.Errorf("%s\n%s", strings.Join(o.problems, "\n"), strings.Join(o.events, "\n"))
	}
}
