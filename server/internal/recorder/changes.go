package recorder

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/config"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/backuplog"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/decision"
)

// readChanges records the events of the revisions that are new in the feed.
func (r *Recorder) readChanges() {
	noWait, cancel := context.WithCancel(r.term.Context())
	cancel()
	revisions, err := r.term.Node.Read(noWait, r.revision+1)
	for errors.Is(err, metasrv.ErrCompacted) {
		oldest, _ := r.term.Node.Remembered()
		e := newEvent(classTable, kindEventsMissed, "the state changed too fast, so revisions %d to %d have no events", r.revision+1, oldest-1)
		r.queue.add(e.withSeverity(severityWarning))
		r.revision = oldest - 1
		revisions, err = r.term.Node.Read(noWait, oldest)
	}
	given, complete := r.reasons.take(r.revision + uint64(len(revisions)))
	if !complete {
		return
	}
	view := sync.OnceValue(r.term.View)
	for _, revision := range revisions {
		for _, change := range revision.Changes {
			found, err := r.eventsOf(change, view)
			if err != nil {
				r.term.Log.Error("a change of the state has no event", "key", change.Key, "error", err)
			}
			for _, e := range found {
				if revision.Number <= r.inheritedRevision {
					e.Event.Message += " (earlier, under the previous metasrv leader)"
				}
				r.queue.add(e.withReason(cmp.Or(e.Event.Reason, given[revision.Number])))
			}
		}
		r.revision = revision.Number
	}
}

// eventsOf describes the change of one key. view returns a state that includes the change.
func (r *Recorder) eventsOf(c state.Change, view func() state.View) ([]event, error) {
	switch prefix := c.Key[:strings.IndexByte(c.Key, '/')+1]; {
	case prefix == catalog.TablePrefix:
		return compare(c, tableEvents)
	case prefix == router.RoutePrefix:
		return minInSyncEvents(c, view), nil
	case prefix == heartbeat.NodePrefix:
		return compare(c, registrationEvents)
	case prefix == heartbeat.GroupPrefix:
		return compare(c, r.writerEvents)
	case prefix == heartbeat.CohortPrefix:
		return compare(c, cohortEvents)
	case prefix == backuplog.RestorePrefix:
		return compare(c, restoreEvents)
	case c.Key == backuplog.OutcomeKey:
		return compare(c, backupEvents)
	case c.Key == config.Key:
		return compare(c, configEvents)
	case c.Key == decision.SettingsKey:
		return compare(c, schedulerEvents)
	case strings.HasPrefix(c.Key, procedure.EndedPrefix) && c.Prev == nil:
		return compare(c, func(_, ended *storagepb.ProcedureRecord) []event { return procedureEvents(ended, view) })
	case slices.Contains(catalog.Prefixes(), prefix):
		return namespaceEvents(c), nil
	}
	return nil, nil
}

// compare calls describe with the records before and after c. A record that doesn't exist is nil.
func compare[M any, P interface {
	*M
	proto.Message
}](c state.Change, describe func(old, next P) []event) ([]event, error) {
	var records [2]P
	for i, value := range [][]byte{c.Prev, c.Value} {
		if value == nil {
			continue
		}
		records[i] = new(M)
		if err := state.Decode(value, records[i]); err != nil {
			return nil, err
		}
	}
	return describe(records[0], records[1]), nil
}

// procedureEvents describes the end of a split, a merge, or a procedure that a user has started.
// The moves of repairs, drains and the balancer would flood the log.
func procedureEvents(p *storagepb.ProcedureRecord, view func() state.View) []event {
	spec := p.GetSpec()
	if spec.GetRepartition() == nil && (spec.GetAutomatic() || spec.GetParentId() != 0 || spec.GetDecisionId() != 0) {
		return nil
	}
	took := time.Duration(max(0, p.EndedWallMs-p.StartedWallMs)) * time.Millisecond
	outcome, severity := fmt.Sprintf("%s after %s", enumText(p.State, "PROCEDURE_STATE_"), rounded(took)), severityInfo
	if p.State != metasrvpb.ProcedureState_PROCEDURE_STATE_DONE {
		outcome, severity = outcome+": “"+p.Error+"”", severityWarning
	}
	e := newEvent(classTable, "procedure_ended", "procedure %d (%s): %s", p.Id, procedure.Describe(spec), outcome)
	e.Event.ProcedureId = p.Id
	e.withTables(view(), spec.TableId, spec.GetRepartition().GetTableId(), uint64(metasrv.RegionID(spec.RegionId).Table()))
	return []event{e.withTableNames().withSeverity(severity).withDuration(took).withReason(spec.Reason).withNodes(spec.NodeId, spec.TargetNodeId)}
}
