package monitor

import (
	"maps"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// refusedSenderNotices returns a notice if datanodes refuse senders of another incarnation than
// own. After a real restore, the first report of a datanode may still name senders of own.
func refusedSenderNotices(byNode map[metasrv.NodeID][]*metasrvpb.IncarnationStamp, own uint64) []health.Problem {
	nodes := map[metasrv.NodeID]bool{}
	senders := map[string]bool{}
	for node, stamps := range byNode {
		for _, s := range stamps {
			if s.GetIncarnation() == 0 || s.GetIncarnation() != own {
				nodes[node] = true
				senders[s.GetSender()] = true
			}
		}
	}
	if len(nodes) == 0 {
		return nil
	}
	delete(senders, "")
	return []health.Problem{health.OtherIncarnationCalls(slices.Sorted(maps.Keys(nodes)), slices.Sorted(maps.Keys(senders)))}
}
