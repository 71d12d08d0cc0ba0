package main

import (
	"context"
	"errors"
	"log/slog"

	"github.com/coreos/go-systemd/v22/daemon"

	"github.com/metasrv/metasrv/internal/sleep"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/server"
)

// notifySystemd sends readiness, watchdog and stopping notifications to systemd until ctx is done.
// Without systemd, it does nothing.
//
// Readiness doesn't wait for a quorum. Otherwise "systemctl start" would block on the first member
// of a new cluster, before the operator can start the second.
func notifySystemd(ctx context.Context, s *server.Server, log *slog.Logger) {
	if sent, err := daemon.SdNotify(false, daemon.SdNotifyReady); err != nil || !sent {
		if err != nil {
			log.Warn("systemd doesn't know that the member has started, and will stop it", "error", err)
		}
		return
	}
	defer func() {
		if !errors.Is(context.Cause(ctx), raftfsm.ErrRestored) { // after a restore, the process goes on
			_, _ = daemon.SdNotify(false, daemon.SdNotifyStopping)
		}
	}()
	limit, err := daemon.SdWatchdogEnabled(false)
	if err != nil || limit == 0 { // the unit has no WatchdogSec
		<-ctx.Done()
		return
	}
	for range sleep.NowAndEvery(ctx, limit/3) {
		_ = s.Node().Status() // blocks if the member hangs, so the watchdog fires
		_, _ = daemon.SdNotify(false, daemon.SdNotifyWatchdog)
	}
}
