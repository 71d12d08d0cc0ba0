package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"

	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
)

// upgradeSteps upgrade a cluster from a release to the present programs. The last datanode is new
// from the start, and begins only under a new metasrv leader.
var upgradeSteps = []fault{
	step("upgrade a member, and let it lead", func(f *faults) {
		f.install(f.cluster.Members[0], "")
		f.lead(f.cluster.Members[0])
	}),
	step("add a new datanode", func(f *faults) { f.restart(f.cluster.Datanodes[datanodes-1]) }),
	step("upgrade a datanode and a frontend", func(f *faults) { f.installDatanode(f.cluster.Datanodes[0], "") }, onFrontend(0, false)),
	step("change regions under the new leader", (*faults).changeRegions),
	step("let an old member lead", func(f *faults) { f.lead(f.cluster.Members[1]) }),
	step("change regions under an old leader", (*faults).changeRegions),
	step("go back with the member, the datanode and the frontend", func(f *faults) {
		f.install(f.cluster.Members[0], f.old.Metasrv)
		f.lead(f.cluster.Members[0])
		f.installDatanode(f.cluster.Datanodes[0], f.old.TSDB)
	}, onFrontend(0, true)),
	step("upgrade all members", (*faults).upgradeMembers),
	step("change regions of old datanodes", (*faults).changeRegions),
	step("restore the backup of the release", func(f *faults) {
		f.check(f.restore(context.Background(), f.backups[0], 0))
	}),
	step("upgrade all datanodes and frontends", func(f *faults) {
		for _, d := range f.cluster.Datanodes[:datanodes-1] {
			f.installDatanode(d, "")
		}
	}, onFrontend(0, false), onFrontend(1, false)),
}

// step returns one step of an upgrade.
func step(name string, parts ...func(*faults)) fault {
	return fault{name, 1, func(_ context.Context, f *faults, _ *rand.Rand) string {
		for _, part := range parts {
			part(f)
		}
		return "done"
	}}
}

// releaseIn returns the programs in a folder.
func releaseIn(dir string) local.Binaries {
	return local.Binaries{Metasrv: filepath.Join(dir, "metasrv"), Metactl: filepath.Join(dir, "metactl"), TSDB: filepath.Join(dir, "tsdb")}
}

// useRelease lets the processes begin with the programs of the release.
func (c *chaos) useRelease() {
	for _, m := range c.cluster.Members {
		m.Release = c.old.Metasrv
	}
	for _, d := range c.cluster.Datanodes[:datanodes-1] {
		d.Release = c.old.TSDB
	}
	for _, f := range c.cluster.Frontends {
		f.Release = c.old.TSDB
	}
}

// upgrade makes the steps of an upgrade. After each, every region must be written, and the metactl
// of both versions must call the cluster healthy.
func (f *faults) upgrade(ctx context.Context) error {
	steps := &lane{faults: upgradeSteps, random: f.calms.random}
	f.lanes = []*lane{steps}
	for _, s := range steps.faults {
		if f.try(ctx, steps, s); f.hasViolations() {
			return nil
		}
		if err := errors.Join(f.written(ctx, time.Now()), f.settle(ctx)); err != nil {
			return err
		}
		for _, metactl := range []string{f.old.Metactl, f.bin.Metactl} {
			f.insist("the cluster is healthy", func(ctx context.Context) error { return f.metactl(ctx, metactl, "status") })
		}
	}
	return nil
}

// install restarts a member with the metasrv of a release, or with the present one for "".
func (f *faults) install(m *local.Member, release string) {
	m.Release = release
	f.restartGracefully(m)
}

// installDatanode is install for a datanode. It waits until all replicas are in sync again.
func (f *faults) installDatanode(d *local.Datanode, release string) {
	f.check(d.Process.Stop())
	d.Release = release
	f.restart(d)
	f.check(errors.Join(f.written(context.Background(), time.Now()), f.settle(context.Background())))
}

// onFrontend returns a step that restarts a frontend with the release, or with the present program.
func onFrontend(i int, old bool) func(*faults) {
	return func(f *faults) {
		e := f.cluster.Frontends[i]
		f.check(e.Process.Stop())
		f.load.killed.Add(1)
		if e.Release = ""; old {
			e.Release = f.old.TSDB
		}
		f.check(f.startFrontend(e))
	}
}

// lead makes a member the metasrv leader.
func (f *faults) lead(m *local.Member) {
	f.insist(m.Name+" leads", func(ctx context.Context) error {
		if f.cluster.Leader(ctx) == m {
			return nil
		}
		_, err := f.client.Maintenance().TransferLeadership(ctx, &metasrvpb.TransferLeadershipRequest{Id: m.Name})
		return errors.Join(err, errors.New("another member leads"))
	})
}

// upgradeMembers upgrades all members, and waits until the cluster uses their command version.
func (f *faults) upgradeMembers() {
	version := func(ctx context.Context) (uint32, error) {
		s, err := f.client.Cluster().Status(ctx, &metasrvpb.StatusRequest{})
		return s.GetClusterVersion(), err
	}
	var before uint32
	f.insist("metasrv tells its version", func(ctx context.Context) (err error) {
		before, err = version(ctx)
		return err
	})
	for _, m := range f.cluster.Members {
		f.install(m, "")
	}
	f.insist("the cluster uses a later command version", func(ctx context.Context) error {
		now, err := version(ctx)
		if err == nil && now <= before {
			return fmt.Errorf("it uses version %d", now)
		}
		return err
	})
}

// changeRegions lets the metasrv leader propose the commands of an ordinary day. It creates and
// drops a table through each frontend, moves a replica, and fails a datanode over.
func (f *faults) changeRegions() {
	ctx, r := context.Background(), f.calms.random
	for _, db := range f.dbs {
		for _, statement := range []string{"CREATE TABLE IF NOT EXISTS passing (k BIGINT NOT NULL PRIMARY KEY)", "DROP TABLE IF EXISTS passing"} {
			f.insist(statement, func(ctx context.Context) error {
				_, err := db.ExecContext(ctx, statement)
				return err
			})
		}
	}
	region := f.tables[r.IntN(len(f.tables))]
	moved := f.procedure(ctx, fmt.Sprintf("region %d", region), 30*time.Second+f.slack, &metasrvpb.StartProcedureRequest{
		Procedure: &metasrvpb.StartProcedureRequest_MigrateRegion{MigrateRegion: &metasrvpb.MigrateRegion{RegionId: region}},
	})
	if f.out.Print("  migrate %s", moved); !strings.Contains(moved, metasrvpb.ProcedureState_PROCEDURE_STATE_DONE.String()) {
		f.violated(fmt.Errorf("region %d did not move", region))
	}
	f.check(f.dieInTurn(ctx, r, 1))
	f.recover()
}
