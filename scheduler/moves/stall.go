package moves

import (
	"context"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/timers"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// stallTracker records when running procedures last made progress. The key is the procedure id.
type stallTracker struct {
	mu          sync.Mutex
	byProcedure map[uint64]progressWatermark
}

// progressWatermark is the highest progress of a procedure so far, and when it was reached.
type progressWatermark struct {
	progress int
	at       time.Time
}

// StalledProcedure identifies a stalled procedure, and how long it has made no progress.
type StalledProcedure struct {
	ProcedureID uint64
	For         time.Duration
	// Cause is set for a drain that leaves a shared region with its owner after a failed preload.
	Cause string
}

// LongestStall returns the number of running procedures, and the procedure that has been stalled
// longest. A stall with a known cause comes first. Progress is sampled only by these calls, so call
// LongestStall regularly.
//
// A repeated step counts as progress only when it gets further than the earlier attempt.
func (d *Loop) LongestStall(ctx context.Context, view state.View, now time.Time) (running int, longest StalledProcedure, err error) {
	var records []*storagepb.ProcedureRecord
	obs, progresses, ofParts := d.observe(ctx, view, nil), map[uint64]int{}, map[uint64]int{}
	for r, err := range procedure.Running(view) {
		if err != nil {
			return 0, longest, err
		}
		progress, err := plannerOf(r.Spec).progress(obs, r)
		if err != nil {
			return 0, longest, err
		}
		records, progresses[r.Id] = append(records, r), progress
		ofParts[r.Spec.ParentId] = max(ofParts[r.Spec.ParentId], progress)
	}
	s := &d.stalls
	s.mu.Lock()
	defer s.mu.Unlock()
	current := make(map[uint64]progressWatermark, len(records))
	for _, r := range records {
		progress := progresses[r.Id] + ofParts[r.Id]
		last, known := s.byProcedure[r.Id]
		if !known || progress > last.progress {
			last = progressWatermark{progress, now}
		}
		current[r.Id] = last
		key := timers.Key{Kind: storagepb.TimerKind_TIMER_KIND_PROCEDURE_STALLED, ID: r.Id}
		stall := StalledProcedure{ProcedureID: r.Id, For: d.Timers.Update(key, uint64(last.progress), now.Sub(last.at))}
		if r.Spec.RegionId == 0 {
			stall.Cause = obs.failedPreloadOn(metasrv.NodeID(r.Spec.NodeId))
		}
		if longest.ProcedureID == 0 || longest.Cause == "" && (stall.Cause != "" || stall.For > longest.For) {
			longest = stall
		}
	}
	s.byProcedure = current
	return len(records), longest, nil
}
