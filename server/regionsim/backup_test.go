package regionsim

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/metasrv/metasrv/config"
	"github.com/metasrv/metasrv/internal/sleep"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/memory"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/server"
)

// backUp saves the current state, and returns it.
func (c *cluster) backUp() *machine.View {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.backups = append(c.backups, c.quorum.View().(*machine.View))
	return c.backups[len(c.backups)-1]
}

// restore crashes the members. After an outage, new members start from a backup at the same
// addresses.
func (c *cluster) restore(backup *machine.View, outage time.Duration) {
	c.quorum.resign()
	for _, m := range c.members {
		c.net.Crash(m.host)
	}
	c.stopMembers()
	time.Sleep(outage)
	c.mu.Lock()
	c.forgetSetBacks(false)
	c.markUnopenedTables(backup)
	longest := min(c.longestSetLease().Truncate(time.Second), config.MaxLease) // each restore adds a margin
	c.restored = time.Now()
	for _, g := range c.regions {
		g.eligible = nil
	}
	c.mu.Unlock()
	// Simulated time begins in the year 2000, long before any restore.
	now := time.Date(2026, time.January, 1, 0, 0, 0, 0, time.UTC).Add(time.Since(c.began))
	view, err := machine.Restore(backup, machine.RestoreOptions{
		Incarnation: uint64(now.UnixNano()), Member: "m1", Origin: "restored from a backup", WallTimeMs: now.UnixMilli(), Adopters: server.RestoreHooks(longest),
	})
	if err != nil {
		panic(err)
	}
	c.quorum.replace(view)
	c.members = []*member{c.startMember(0), c.startMember(1)}
	c.lead(c.members[0])
	if err := c.members[0].server.WaitReady(c.ctx); err != nil {
		panic(err)
	}
}

// restoreBackup restores an earlier backup, or rebuilds the cluster without one. Later the operator
// ends the quarantine, and may accept the loss of rows.
func (f *fault) restoreBackup() {
	f.leading <- struct{}{}
	f.mu.Lock()
	i := f.random.IntN(len(f.backups) + 1)
	backup := machine.NewEmptyView(memory.ClusterID)
	if i < len(f.backups) {
		backup = f.backups[i]
	}
	f.event("metasrv is lost, and restored from revision %d", backup.Revision())
	f.mu.Unlock()
	version := f.quorum.View().ClusterVersion()
	f.restore(backup, f.upTo(10*time.Second))
	// A backup or an empty state may have an earlier version, which the members raise again.
	f.raiseVersion(version)
	<-f.leading
	f.noteLease()
	if f.awaitEnd() {
		f.endQuarantine(f.random.IntN(4) == 0)
	}
}

// endQuarantine confirms the restored state. If accept is set, it stops checking the regions that
// may lose rows. These are the waiting regions that have no complete replica on a steadily
// reporting node.
func (f *fault) endQuarantine(accept bool) bool {
	var watching context.CancelFunc = func() {}
	if accept {
		var ctx context.Context
		ctx, watching = context.WithCancel(f.ctx)
		f.acceptLosses() // the call may elect replicas before the goroutine runs
		f.work.Go(func() {
			for sleep.For(ctx, 10*time.Millisecond) {
				f.acceptLosses()
			}
		})
	}
	defer watching()
	ctx, cancel := context.WithTimeout(f.ctx, 30*time.Second)
	defer cancel()
	resp, err := f.operator.Maintenance().EndQuarantine(ctx, &metasrvpb.EndQuarantineRequest{ClusterId: memory.ClusterID, AcceptDataLoss: accept})
	f.note("operator: end the quarantine, accept data loss: %t: %v, %v", accept, resp.GetReport(), err)
	return err == nil
}

func (c *cluster) acceptLosses() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, g := range c.regions {
		record := g.record()
		if g.lossAccepted || !router.AwaitsRestore(record) {
			continue
		}
		safe := slices.ContainsFunc(c.nodes, func(n *datanode) bool {
			have := n.disk.replicas[g.id]
			return have != nil && have.lacks(g.acknowledged) == 0 && n.canLead(g.id) && time.Since(n.disturbed) > simultaneousWindow && (record != nil || !n.oldRelease)
		})
		if !safe {
			c.event("region %d is given up, because the operator accepts the loss", g.id)
			g.lossAccepted = true
		}
	}
}

// restoreReport returns what metasrv says about the tables of a restored state.
func (c *cluster) restoreReport() string {
	ctx, cancel := context.WithTimeout(c.ctx, time.Second)
	defer cancel()
	resp, err := c.operator.Maintenance().Quarantine(ctx, &metasrvpb.QuarantineRequest{})
	return fmt.Sprint(resp.GetReport(), err)
}
