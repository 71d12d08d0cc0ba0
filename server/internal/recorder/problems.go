package recorder

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/internal/health"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

const (
	problemPrefix = "problem/"
	// rediscoveryTime is how long a new metasrv leader may need to find a fault again, after the
	// nodes have had the time to report.
	rediscoveryTime = 30 * time.Second
)

// kindsWithOwnEvents are the kinds of problems that other events already report.
var kindsWithOwnEvents = []string{health.KindQuarantined, health.KindNonVoter, "scheduler_paused", "nodes_down", health.KindSilentZone}

// detection records whether this metasrv leader has found a problem or a suspicion itself.
type detection struct {
	isDetected bool
	// missingSince is the time of the first check that didn't find it.
	missingSince time.Time
}

// endCondition ends a condition that was not found, and returns how long it has lasted. A condition
// of an earlier term stays until this leader has had the time to find it.
func (r *Recorder) endCondition(key string, now time.Time) (lasted time.Duration, ended bool) {
	s := r.detections[key]
	if s.missingSince.IsZero() {
		s.missingSince = now
		r.detections[key] = s
	}
	if !s.isDetected && now.Sub(r.term.Tracker.FirstReportDeadline()) < rediscoveryTime {
		return 0, false
	}
	lasted = r.conditions.age(key, s.missingSince)
	r.conditions.set(key, "")
	delete(r.detections, key)
	return lasted, true
}

// SetProblems takes the result of a complete health check: all causes, problems and notices.
func (r *Recorder) SetProblems(problems []*metasrvpb.Problem) { r.problems.Store(&problems) }

// observeProblems records the problems that have begun or ended since the last check.
func (r *Recorder) observeProblems(problems []*metasrvpb.Problem, now time.Time) {
	current, view := map[string]bool{}, sync.OnceValue(r.term.View)
	for _, p := range problems {
		if slices.Contains(kindsWithOwnEvents, p.Kind) {
			continue
		}
		key := problemKey(p)
		current[key], r.detections[key] = true, detection{isDetected: true}
		r.observeProblem(key, p, problemBegan(view(), p))
	}
	isFault := func(p *metasrvpb.Problem) bool {
		return p.Severity != metasrvpb.ProblemSeverity_PROBLEM_SEVERITY_NOTICE
	}
	for _, key := range r.conditions.absent(problemPrefix, current) {
		r.endProblem(key, slices.ContainsFunc(problems, isFault), now)
	}
}

// endProblem records that a problem was not found. While others remain, a worse one may hide it.
func (r *Recorder) endProblem(key string, othersRemain bool, now time.Time) {
	known, isDetected := r.conditions.known[key], r.detections[key].isDetected
	lasted, ended := r.endCondition(key, now)
	if !ended {
		return
	}
	duration := rounded(lasted).String()
	if !isDetected {
		duration = "at most " + duration
	}
	outcome := "resolved after " + duration
	if othersRemain {
		outcome = "no longer reported after " + duration + ", but other problems remain"
	}
	e := event{proto.CloneOf(known.Began)}
	e.Event.Kind, e.Event.TimeMs = "problem_ended", min(now.UnixMilli(), known.SinceMs+lasted.Milliseconds())
	e.Event.Message = outcome + ": “" + e.Event.Message + "”"
	r.queue.add(e.withSeverity(severityInfo).withDuration(lasted))
}

// observeProblem records e if the problem is new, has become worse, or affects further nodes. An
// outage is also recorded for further tables.
func (r *Recorder) observeProblem(key string, p *metasrvpb.Problem, e event) {
	known := proto.CloneOf(r.conditions.known[key])
	if known == nil {
		r.conditions.put(&storagepb.EventCondition{Key: key, Value: p.Kind, SinceMs: cmp.Or(p.SinceMs, e.Event.TimeMs), Began: e.EventRecord})
		r.queue.add(e)
		return
	}
	began := known.Began
	nodes, tables := union(began.NodeIds, e.NodeIds), union(began.TableIds, e.TableIds)
	hasSpread := len(nodes) > len(began.NodeIds) || p.GetOutage() && len(tables) > len(began.TableIds)
	if e.Event.Severity > began.Event.Severity || hasSpread && len(nodes)+len(tables) <= maxIndexed {
		began.NodeIds, began.TableIds, began.Event.Severity = nodes, tables, max(began.Event.Severity, e.Event.Severity)
		r.conditions.put(known)
		e.Event.Kind = "problem_changed"
		r.queue.add(e)
	}
}

// problemKey identifies a problem while it lasts. It leaves out the subjects that are only
// examples, which change.
func problemKey(p *metasrvpb.Problem) string {
	parts := []string{p.Kind, p.Member}
	for _, s := range p.Subjects {
		isOnlyMember := s.Kind == "member" && len(p.Subjects) == 1
		if isOnlyMember || slices.Contains([]string{"zone", "group", "rule", "policy", "credential"}, s.Kind) {
			parts = append(parts, s.Id)
		}
	}
	return problemPrefix + clip(strings.Join(parts, "/"))
}

func problemBegan(v state.View, p *metasrvpb.Problem) event {
	e := newEvent(classProblem, "problem_began", "%s", cmp.Or(p.Description, p.Text)).withSeverity(severityWarning).withMember(p.Member)
	if p.GetOutage() || p.Severity == metasrvpb.ProblemSeverity_PROBLEM_SEVERITY_UNAVAILABLE {
		e.withSeverity(severityError)
	}
	e.Event.ProblemKind = p.Kind
	var tables []uint64
	for _, s := range p.Subjects { // an id that can't be parsed is 0, which is ignored
		switch s.Kind {
		case "node":
			id, _ := strconv.ParseUint(s.Id, 10, 64)
			e.withNodes(id)
		case "region":
			id, _ := metasrv.ParseRegionID(s.Id)
			tables = append(tables, uint64(id.Table()))
		case "table":
			name, _ := metasrv.ParseTableName(s.Id)
			id, _, _ := catalog.NamedTable(v, name)
			tables = append(tables, uint64(id))
		}
	}
	return e.withTables(v, tables...)
}
