package server

import (
	"context"
	"log/slog"
	"time"

	"github.com/metasrv/metasrv/internal/sleep"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/control"
)

// reportOverriddenFlags waits until the cluster-wide settings are available, and logs once if this
// member's flags differ from them.
func (s *Server) reportOverriddenFlags(ctx context.Context) error {
	for range sleep.NowAndEvery(ctx, healthRefreshInterval) {
		if s.canServeClients() {
			own := s.cfg.schedulerFlags()
			var set control.Settings
			var err error
			s.member.Glance(func(v state.View) { set, err = own.Settings(v) })
			if err != nil {
				return err
			}
			if set.Recorded {
				logFlagMismatch(s.cfg.Logger, own, set)
				return nil
			}
		}
	}
	return nil
}

func logFlagMismatch(log *slog.Logger, f control.Flags, set control.Settings) {
	if set.Lease == f.Beats.Lease.Truncate(time.Millisecond) && set.RepairAfter == f.RepairAfter.Truncate(time.Millisecond) {
		return
	}
	log.Info("this member's flags say something else than what is set for the whole cluster, which counts; see: metactl config get",
		"lease", set.Lease, "flag_region_lease", f.Beats.Lease, "repair_after", set.RepairAfter, "flag_repair_after", f.RepairAfter)
}
