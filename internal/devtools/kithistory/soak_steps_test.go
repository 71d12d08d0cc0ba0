package kithistory

import (
	"time"

	"github.com/metasrv/metasrv/internal/devtools/kitcluster"
)

const (
	shortAbsence = "short absence"
	longAbsence  = "long absence"
	slowFollower = "slow follower"

	// maxCopyFactor bounds the bytes that are copied for each byte that a replica needs.
	maxCopyFactor = 1.2
)

// steps returns the routine work. Each step ends with all replicas in sync.
func (s *soak) steps() []fault {
	return []fault{
		{"rolling restart", s.rollingRestart},
		{longAbsence, func(node int) { s.measureAbsence(longAbsence, node, s.logLimit*3/2, s.stayDown) }},
		{slowFollower, func(node int) { s.measureAbsence(slowFollower, node, s.withinLimit(), s.stall) }},
		{"split or merge", func(int) { s.splitOrMerge(func() { s.overwrite(dataBytes / 2) }) }},
		{"tables", func(int) { s.replaceTables() }},
	}
}

// withinLimit draws between an eighth and a half of the limit of the log.
func (s *soak) withinLimit() int64 { return s.logLimit/8 + s.random.Int64N(s.logLimit*3/8) }

func (s *soak) rollingRestart(first int) {
	for i := range kitcluster.Size {
		s.measureAbsence(shortAbsence, (first+i)%kitcluster.Size, s.withinLimit(), s.stayDown)
	}
}

// stayDown restarts a datanode. The last tenth of the bytes is written while it catches up.
func (s *soak) stayDown(node int, bytes int64) {
	s.meter.restart(node, func() { s.overwrite(bytes - bytes/10) })
	s.overwrite(bytes / 10)
}

// stall pauses a datanode repeatedly, and lets it run for a moment in between.
func (s *soak) stall(node int, bytes int64) {
	const pauses = 3
	for range pauses {
		s.Nodes[node].Pause()
		s.overwrite(bytes / pauses)
		s.Nodes[node].Resume()
		time.Sleep(s.upTo(200 * time.Millisecond))
	}
}

// measureAbsence lets a datanode miss some bytes, and checks the copies that bring it back in sync.
func (s *soak) measureAbsence(kind string, node int, bytes int64, miss func(node int, bytes int64)) {
	must(s.t, s.AwaitInSync(s.t.Context()))
	copiedBefore := s.meter.copied()
	writtenBefore := s.history.WrittenBytes.Load()
	miss(node, bytes)
	must(s.t, s.AwaitInSync(s.t.Context()))
	cost := absence{count: 1, missed: s.history.WrittenBytes.Load() - writtenBefore, copied: s.meter.copied().minus(copiedBefore)}
	s.absences[kind] = s.absences[kind].plus(cost)
	s.logf("%s, datanode %d: %v", kind, node+1, cost)

	bound := int64(maxCopyFactor * float64(cost.missed))
	if kind == longAbsence {
		bound = int64(maxCopyFactor*dataBytes) + cost.missed
	} else if cost.copied.snapshots > 0 {
		s.t.Errorf("VIOLATION: snapshots were sent, although the missed writes fit into the log's limit of %s", inMB(s.logLimit))
	}
	if kind != slowFollower && cost.copied == (copies{}) {
		s.t.Error("the datanode has caught up, but the metrics count no copies")
	}
	if cost.copied.log+cost.copied.snapshots > bound {
		s.t.Errorf("VIOLATION: the copies exceed %s", inMB(bound))
	}
}
