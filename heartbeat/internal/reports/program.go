package reports

import (
	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/nodehealth"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// RecordProgram stores the program, the blocked replicas and the copies that req reports for node.
func (n *Node) RecordProgram(node metasrv.NodeID, req *metasrvpb.HeartbeatRequest) {
	if req.GetNode() != nil {
		n.Program = nodehealth.ProgramOf(req.GetNode())
	}
	if req.GetNodeStat() != nil || req.GetProgram() != nil {
		n.Blocked = n.Program.BlockedIn(node, req.GetProgram())
		n.Copies = nodehealth.CopiesIn(node, req.GetProgram().GetCopies())
	}
}
