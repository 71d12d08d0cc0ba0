package recorder

import (
	"cmp"
	"fmt"
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/internal/mention"
	"github.com/metasrv/metasrv/internal/plural"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// maxQueuedBytes limits the events of each class that wait to be stored, and so the size of a
// command.
const maxQueuedBytes = 192 << 10

const kindEventsMissed = "events_missed"

// maxUnmerged is the number of similar events in one round above which they are merged.
var maxUnmerged = map[storagepb.EventClass]int{classNode: 10, classTable: 200, classBackup: 200}

// queue holds the events that are not proposed yet. It is safe for concurrent use.
type queue struct {
	// nodeNames has the names that add puts into messages.
	nodeNames mention.NodeNames

	mu sync.Mutex
	// added has the events of the current round, and ready those of earlier rounds.
	added []event
	ready []*storagepb.EventRecord
	// dropped counts the events that didn't fit since the last take.
	dropped int
}

func (q *queue) add(e event) {
	e.withNodeNames(q.nodeNames)
	q.mu.Lock()
	defer q.mu.Unlock()
	q.added = append(q.added, e)
}

// compact ends a round. It merges floods of similar events, and drops the oldest events of each
// class that exceeds its limit.
func (q *queue) compact() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.added) == 0 {
		return
	}
	slices.SortStableFunc(q.added, func(a, b event) int { return cmp.Compare(a.Event.TimeMs, b.Event.TimeMs) })
	all := slices.Concat(q.ready, mergeFloods(q.added))
	q.added, q.ready = nil, nil
	sizes := map[storagepb.EventClass]int{}
	for _, r := range slices.Backward(all) {
		if n := len(r.TableIds); n > maxIndexed {
			r.TableIds, r.TablesAreARange = []uint64{r.TableIds[0], r.TableIds[n-1]}, true
		}
		if sizes[r.Class] >= maxQueuedBytes {
			q.dropped++
			continue
		}
		sizes[r.Class] += proto.Size(r)
		q.ready = append(q.ready, r)
	}
	slices.Reverse(q.ready)
}

// take removes the events of the finished rounds, and returns them oldest first.
func (q *queue) take() []*storagepb.EventRecord {
	q.mu.Lock()
	defer q.mu.Unlock()
	ready := q.ready
	if q.dropped > 0 {
		e := newEvent(classTable, kindEventsMissed, "too many events waited to be stored, so the log lacks %d of them", q.dropped)
		ready = append(ready, e.withSeverity(severityWarning).EventRecord)
	}
	q.ready, q.dropped = nil, 0
	return ready
}

// mergeFloods replaces each large group of events of one kind and severity by its first event.
func mergeFloods(all []event) (records []*storagepb.EventRecord) {
	type similarity struct {
		kind     string
		severity metasrvpb.EventSeverity
	}
	groups := map[similarity][]event{}
	for _, e := range all {
		key := similarity{e.Event.Kind, e.Event.Severity}
		groups[key] = append(groups[key], e)
	}
	for _, e := range all {
		group := groups[similarity{e.Event.Kind, e.Event.Severity}]
		switch limit, merges := maxUnmerged[e.Class]; {
		case !merges || len(group) <= limit:
			records = append(records, e.EventRecord)
		case e == group[0]:
			records = append(records, e.merge(group[1:]).EventRecord)
		}
	}
	return records
}

// merge adds the nodes, tables and counts of others to e.
func (e event) merge(others []event) event {
	var nodes, tables []uint64
	for _, other := range others {
		nodes, tables = append(nodes, other.NodeIds...), append(tables, other.TableIds...)
		e.Event.Regions += other.Event.Regions
		e.Event.DurationMs = max(e.Event.DurationMs, other.Event.DurationMs)
	}
	e.TableIds = union(e.TableIds, tables)
	e.Event.Merged = uint64(len(others))
	e.Event.Message += fmt.Sprintf(" (and %s)", plural.Count(len(others), "similar event"))
	return e.withNodes(nodes...)
}
