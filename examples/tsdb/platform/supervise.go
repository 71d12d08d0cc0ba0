package main

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
	"github.com/metasrv/metasrv/internal/sleep"
)

// exitCheckInterval is how often the fleet checks for exited datanodes.
const exitCheckInterval = 5 * time.Second

// supervise restarts datanodes that have exited, until ctx is done.
func (f *fleet) supervise(ctx context.Context, log *slog.Logger) {
	for sleep.For(ctx, exitCheckInterval) {
		f.restartExitedDatanodes(ctx, log)
	}
}

// restartExitedDatanodes restarts the datanodes that were live and have exited. It skips datanodes
// that were removed from metasrv, and keeps their folders.
func (f *fleet) restartExitedDatanodes(ctx context.Context, log *slog.Logger) {
	for id, reason := range f.exitErrors() {
		known, err := f.isRegistered(ctx, id)
		if err != nil {
			log.Warn("a datanode has ended, and metasrv can't be asked about it", "node_id", id, "error", err)
			continue
		}
		f.mu.Lock()
		if i := f.indexOf(id); i >= 0 && ctx.Err() == nil { // don't restart during shutdown
			if known {
				log.Warn("a datanode has ended, and is started again", "node_id", id, "error", reason)
				f.restart(f.cluster.Datanodes[i], log)
			} else {
				log.Info("a datanode has ended, after it was removed from metasrv", "node_id", id)
				f.cluster.Datanodes = slices.Delete(f.cluster.Datanodes, i, i+1)
			}
		}
		f.mu.Unlock()
	}
}

// exitErrors returns the exit errors of previously live datanodes, by node id. Each error includes
// the tail of the process's log.
func (f *fleet) exitErrors() map[uint64]error {
	f.mu.Lock()
	defer f.mu.Unlock()
	all := map[uint64]error{}
	for _, d := range f.cluster.Datanodes {
		if err := d.Process.CheckRunning(); err != nil && slices.Contains(f.supervisedIDs, d.ID) {
			all[d.ID] = err
		}
	}
	return all
}

// restart restarts d's process. On failure it keeps the exited process in d, so that
// restartExitedDatanodes tries again. The caller must hold f.mu.
func (f *fleet) restart(d *local.Datanode, log *slog.Logger) {
	ended := d.Process
	if err := f.cluster.StartDatanode(d); err != nil {
		d.Process = ended
		log.Error("a datanode could not be started again", "node_id", d.ID, "error", err)
	}
}
