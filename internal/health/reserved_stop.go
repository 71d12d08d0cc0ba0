package health

import (
	"fmt"
	"time"

	"github.com/metasrv/metasrv/internal/shell"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// StopsReserved describes the reserved stops of nodes or of members that one holder has. stops
// must not be empty, and must not have both nodes and members.
func StopsReserved(stops []*metasrvpb.StopReservation) Problem {
	first := stops[0]
	kind := subjectMember
	if first.GetMemberId() == "" {
		kind = subjectNode
	}
	var ids []string
	var leftMs uint64
	for _, s := range stops {
		id := s.GetMemberId()
		if kind == subjectNode {
			id = fmt.Sprint(s.GetNodeId())
		}
		ids = append(ids, id)
		leftMs = max(leftMs, s.GetRemainingMs())
	}
	left := (time.Duration(leftMs) * time.Millisecond).Round(time.Second)
	return rowOf("reserved_stop").problem("%q has reserved the stop of %s for another %s", first.GetHolder(), nameAll(string(kind), ids, uint64(len(ids))), left).
		about(subjects(kind, ids)...).
		advise("Conflicting stops and removals wait until the restart").
		run("If the stop is called off", fmt.Sprintf("metactl %s ok-to-stop %s --release", kind, shell.Arg(ids[0])))
}
