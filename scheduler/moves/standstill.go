package moves

import (
	"context"
	"sync"
	"time"

	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// standstills records when running procedures last made progress. The key is the procedure id.
type standstills struct {
	mu sync.Mutex
	of map[uint64]milestone
}

// milestone is the most progress that a procedure has made so far.
type milestone struct {
	progress int
	at       time.Time
}

// Standstill is the time for which a procedure has made no progress.
type Standstill struct {
	ProcedureID uint64
	For         time.Duration
}

// Standstill returns the number of running procedures, and the longest standstill of one of them.
// The time begins with the first call in a term that finds the procedure. So Standstill must be
// called regularly.
//
// A procedure that begins a step again makes no progress before it is further than the first time.
func (d *Loop) Standstill(ctx context.Context, view state.View, now time.Time) (running int, longest Standstill, err error) {
	var records []*storagepb.ProcedureRecord
	seen, progresses, ofParts := d.observe(ctx, view, nil), map[uint64]int{}, map[uint64]int{}
	for r, err := range procedure.Running(view) {
		if err != nil {
			return 0, longest, err
		}
		progress, err := plannerOf(r.Spec).progress(seen, r)
		if err != nil {
			return 0, longest, err
		}
		records, progresses[r.Id] = append(records, r), progress
		ofParts[r.Spec.ParentId] = max(ofParts[r.Spec.ParentId], progress)
	}
	s := &d.standstills
	s.mu.Lock()
	defer s.mu.Unlock()
	present := make(map[uint64]milestone, len(records))
	for _, r := range records {
		progress := progresses[r.Id] + ofParts[r.Id]
		last, known := s.of[r.Id]
		if !known || progress > last.progress {
			last = milestone{progress, now}
		}
		present[r.Id] = last
		if still := now.Sub(last.at); longest.ProcedureID == 0 || still > longest.For {
			longest = Standstill{r.Id, still}
		}
	}
	s.of = present
	return len(records), longest, nil
}
