package trail

import (
	"strings"
	"sync"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// aggregationWindow is the period over which repeated calls are aggregated into one record.
	aggregationWindow = 10 * time.Second
	// maxObjectsPerWindow limits the distinct Object values per caller, method and outcome in one
	// aggregation window. Calls beyond the limit are aggregated under multipleObjectsLabel.
	maxObjectsPerWindow = 20
	// maxRepeatKeysPerWindow limits the distinct repeatKeys per audit.Class in one aggregation
	// window. Calls beyond the limit are aggregated under multipleCallersLabel.
	maxRepeatKeysPerWindow = 200
	// multipleCallersLabel and multipleObjectsLabel are placeholders for the Object field of an
	// aggregated record.
	multipleCallersLabel = "several callers"
	multipleObjectsLabel = "several objects"
)

// repeatKey identifies the calls that are aggregated into one record. sender is the IP address of
// the connection. A forwarded client address is ignored, because it can be spoofed.
type repeatKey struct{ who, sender, method, outcome, object string }

// repeatAggregator aggregates repeated calls, so that one caller can't flood the audit log or the
// state. The first call with each key is recorded at once.
type repeatAggregator struct {
	mu sync.Mutex
	// seen maps each key to the aggregate of its repeated calls, or to nil if there was only one
	// call.
	seen map[repeatKey]*metasrvpb.AuditedCall
	// objectCounts counts the distinct AuditedCall.Object values per caller, method and outcome. In
	// its map keys, repeatKey.object is empty.
	objectCounts map[repeatKey]int
}

func newRepeatAggregator() *repeatAggregator {
	return &repeatAggregator{seen: map[repeatKey]*metasrvpb.AuditedCall{}, objectCounts: map[repeatKey]int{}}
}

// isFirstInWindow reports whether c is the first call with its repeatKey in the current aggregation
// window. If not, it merges c into the aggregate for that key.
func (r *repeatAggregator) isFirstInWindow(c *metasrvpb.AuditedCall) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	sender, _, _ := strings.Cut(c.Address, " ")
	k := repeatKey{c.Who, sender, c.Method, c.Outcome, c.Object}
	merged, known := r.seen[k]
	if !known {
		group := repeatKey{c.Who, sender, c.Method, c.Outcome, ""}
		switch {
		case len(r.seen) >= maxRepeatKeysPerWindow:
			k = repeatKey{outcome: c.Outcome, object: multipleCallersLabel}
			c.Who, c.Role, c.Proof, c.Address, c.Method = "", 0, 0, "", ""
			c.Object, c.Reason, c.RequestId, c.Error = multipleCallersLabel, "", "", ""
		case r.objectCounts[group] >= maxObjectsPerWindow:
			k.object = multipleObjectsLabel
			c.Object, c.Reason, c.RequestId = multipleObjectsLabel, "", ""
		default:
			r.objectCounts[group]++
		}
		if merged, known = r.seen[k]; !known {
			r.seen[k] = nil
			return true
		}
	}
	if merged != nil {
		c.Count += merged.Count
		c.FirstMs = merged.FirstMs
	}
	r.seen[k] = c
	return false
}

// flush returns the aggregated records and starts a new window. Keys that had repeats stay in seen,
// so their calls continue to be aggregated.
func (r *repeatAggregator) flush() []*metasrvpb.AuditedCall {
	r.mu.Lock()
	defer r.mu.Unlock()
	var counted []*metasrvpb.AuditedCall
	for k, c := range r.seen {
		if c == nil {
			delete(r.seen, k)
			continue
		}
		counted = append(counted, c)
		r.seen[k] = nil
	}
	clear(r.objectCounts)
	return counted
}
