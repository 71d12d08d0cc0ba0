package observed

import (
	"github.com/metasrv/metasrv/heartbeat"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// MissingAbilities returns the abilities that a node lacks although its replicas require them, and
// the number of these replicas. The result is as recent as the last call of At. Nodes that are not
// live lack nothing, because their records may be from a backup.
func (p *Counter) MissingAbilities(node heartbeat.NodeStatus) (missing metasrvpb.AbilitySet, replicas int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if node.State != metasrvpb.NodeState_NODE_STATE_LIVE || p.summaries == nil || p.summaries.nodes[node.ID] == nil {
		return 0, 0
	}
	for required, count := range p.summaries.nodes[node.ID].required {
		if lacks := required.MissingIn(node.Record.GetInfo()); lacks != 0 && count > 0 {
			missing, replicas = missing|lacks, replicas+count
		}
	}
	return missing, replicas
}
