package server

import (
	"math"

	"github.com/metasrv/metasrv/internal/heap"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// memberSetup returns the settings of this member that "metactl production check" looks at.
func (s *Server) memberSetup() *metasrvpb.GetMemberSetupResponse {
	setup := &metasrvpb.GetMemberSetupResponse{
		Security: s.securitySettings(), Zone: s.cfg.Zone, ExpectedClusterId: s.cfg.ExpectedClusterID, SavesBackups: s.cfg.Backups.To != "",
	}
	if limit, _ := heap.UsableBytes(); limit < math.MaxInt64/2 { // or else the system tells no limit
		setup.MemoryLimitBytes = limit
	}
	return setup
}
