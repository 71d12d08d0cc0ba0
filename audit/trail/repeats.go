package trail

import (
	"strings"
	"sync"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// window is how long repeated calls are counted before they are recorded.
	window = 10 * time.Second
	// maxObjects limits the distinct objects per caller, method and outcome in a window. Further
	// calls are counted without their objects.
	maxObjects = 20
	// maxKeys limits the distinct repeatKeys per class in a window. Further calls are aggregated
	// across callers.
	maxKeys = 200
	// severalCallers and severalObjects are the objects of calls that are counted together.
	severalCallers = "several callers"
	severalObjects = "several objects"
)

// repeatKey identifies the calls that are aggregated into one record. sender is the IP address of
// the connection. The address in a forwarded request doesn't count, because the sender can invent
// it.
type repeatKey struct{ who, sender, method, outcome, object string }

// repeats aggregates repeated calls, so that one caller can't flood the audit log or the state. The
// first call with each key is recorded at once.
type repeats struct {
	mu sync.Mutex
	// seen maps each key to the aggregate of its repeated calls, or to nil if there was only one
	// call.
	seen map[repeatKey]*metasrvpb.AuditedCall
	// objects counts the distinct objects for each key. The object in these keys is empty.
	objects map[repeatKey]int
}

func newRepeats() *repeats {
	return &repeats{seen: map[repeatKey]*metasrvpb.AuditedCall{}, objects: map[repeatKey]int{}}
}

// isFirst reports whether a call is the first with its key in this window. If not, it adds the call
// to the aggregate.
func (r *repeats) isFirst(c *metasrvpb.AuditedCall) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	sender, _, _ := strings.Cut(c.Address, " ")
	k := repeatKey{c.Who, sender, c.Method, c.Outcome, c.Object}
	merged, known := r.seen[k]
	if !known {
		group := repeatKey{c.Who, sender, c.Method, c.Outcome, ""}
		switch {
		case len(r.seen) >= maxKeys:
			k = repeatKey{outcome: c.Outcome, object: severalCallers}
			c.Who, c.Role, c.Proof, c.Address, c.Method = "", 0, 0, "", ""
			c.Object, c.Reason, c.RequestId, c.Error = severalCallers, "", "", ""
		case r.objects[group] >= maxObjects:
			k.object = severalObjects
			c.Object, c.Reason, c.RequestId = severalObjects, "", ""
		default:
			r.objects[group]++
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

// flush ends the window and returns its aggregates. Their keys carry over to the next window.
func (r *repeats) flush() []*metasrvpb.AuditedCall {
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
	clear(r.objects)
	return counted
}
