package shared

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// openings returns the last opening of each region, sorted by region.
func (n *Node[R]) openings() []*opening[R] {
	n.mu.RLock()
	all := slices.Collect(maps.Values(n.regions))
	n.mu.RUnlock()
	slices.SortFunc(all, func(a, b *opening[R]) int { return cmp.Compare(a.info.Region, b.info.Region) })
	return all
}

// collect returns the report for a heartbeat.
func (n *Node[R]) collect(ctx context.Context) (client.HeartbeatReport, error) {
	report := client.HeartbeatReport{Health: n.health.report(n.cfg.Pinger != nil)}
	report.Health.RefusedSenders = n.guard.RefusedSenders(func(metasrv.RegionID) uint64 { return 0 })
	if n.store.unsafe != "" {
		report.Health.SharedStoreUnsafe = new(string(n.store.unsafe))
	}
	if n.cfg.ReportQueries != nil {
		report.Health.StorageFaults = n.cfg.ReportQueries()
	}
	if n.stopping.Load() {
		n.prepareHandovers(ctx)
	}
	tables := map[metasrv.TableID]bool{}
	report.Program = &metasrvpb.ProgramReport{}
	if n.cfg.ReportProgram != nil {
		report.Program = cmp.Or(n.cfg.ReportProgram(), report.Program)
	}
	for _, o := range n.openings() {
		if blocked, ok := errors.AsType[*datanode.BlockedError](context.Cause(o.ctx)); ok {
			blocked.AddTo(report.Program, o.info.Region, o.replica)
		}
		if stat := o.stat(); stat != nil {
			tables[o.info.Region.Table()], report.RegionStats = true, append(report.RegionStats, stat)
		}
	}
	report.NodeStat = &metasrvpb.NodeStat{TableNum: uint64(len(tables)), RegionNum: uint64(len(report.RegionStats))}
	n.meter.FillNodeStat(report.NodeStat)
	if n.cfg.FillNodeStat != nil {
		n.cfg.FillNodeStat(ctx, report.NodeStat)
	}
	return report, nil
}

// stat returns the report of the opening. It returns nil once a failed or dropped region is closed.
func (o *opening[R]) stat() *metasrvpb.RegionStat {
	o.mu.Lock()
	released := o.isReleased()
	if released && (o.dropped || !errors.Is(context.Cause(o.ctx), errDemoted)) {
		o.mu.Unlock()
		return nil
	}
	stat := &metasrvpb.RegionStat{
		RegionId: uint64(o.info.Region), ReplicaId: uint64(o.replica), TableName: o.table.GetTableName(),
		Role: metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER, LeaderEpoch: o.config.GetLeaderEpoch(), ConfVersion: o.config.GetConfVersion(),
		SchemaVersion: o.table.GetSchema().GetVersion(), Demoted: released,
	}
	var open *R
	if isClosed(o.opened) {
		stat.LogEpoch = o.info.Epoch
		if !isClosed(o.closed) && !o.isRetained() {
			open = new(o.region)
		}
	}
	if isClosed(o.ready) {
		stat.LogEpoch = o.epoch.Load()
	}
	o.mu.Unlock()
	if open != nil {
		o.measure(*open)
	}
	stat.ApproximateSize = o.size.Load()
	if stat.LogEpoch != 0 {
		stat.LogSequence = o.logSequence.Load()
	}
	return stat
}

// describe returns what a restored metasrv needs to know about a region.
func (n *Node[R]) describe(_ context.Context, region metasrv.RegionID, replica metasrv.ReplicaID) client.ReplicaDescription {
	o := n.lookup(region)
	if o == nil || o.replica != replica {
		return client.ReplicaDescription{}
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return client.ReplicaDescription{Table: o.table, Config: o.config}
}
