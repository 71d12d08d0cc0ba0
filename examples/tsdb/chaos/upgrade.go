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

// upgradeSteps is the script for a rolling upgrade from an old release to the current build. The
// last datanode runs only the current build, and joins once an upgraded member is the leader.
var upgradeSteps = []fault{
	upgradeStep("upgrade a member, and let it lead", func(f *faultInjector) {
		f.restartMemberWith(f.cluster.Members[0], "")
		f.transferLeadership(f.cluster.Members[0])
	}),
	upgradeStep("add a new datanode", func(f *faultInjector) { f.restartDatanode(f.cluster.Datanodes[numDatanodes-1]) }),
	upgradeStep("upgrade a datanode and a frontend", func(f *faultInjector) { f.restartDatanodeWith(f.cluster.Datanodes[0], "") }, restartFrontendAction(0, false)),
	upgradeStep("change regions under the new leader", (*faultInjector).exerciseRegionChanges),
	upgradeStep("let an old member lead", func(f *faultInjector) { f.transferLeadership(f.cluster.Members[1]) }),
	upgradeStep("change regions under an old leader", (*faultInjector).exerciseRegionChanges),
	upgradeStep("go back with the member, the datanode and the frontend", func(f *faultInjector) {
		f.restartMemberWith(f.cluster.Members[0], f.oldRelease.Metasrv)
		f.transferLeadership(f.cluster.Members[0])
		f.restartDatanodeWith(f.cluster.Datanodes[0], f.oldRelease.TSDB)
	}, restartFrontendAction(0, true)),
	upgradeStep("upgrade all members", (*faultInjector).upgradeMembers),
	upgradeStep("change regions of old datanodes", (*faultInjector).exerciseRegionChanges),
	upgradeStep("restore the backup of the release", func(f *faultInjector) {
		f.reportIfError(f.restoreBackup(context.Background(), f.backups[0], 0))
	}),
	upgradeStep("upgrade all datanodes and frontends", func(f *faultInjector) {
		for _, d := range f.cluster.Datanodes[:numDatanodes-1] {
			f.restartDatanodeWith(d, "")
		}
	}, restartFrontendAction(0, false), restartFrontendAction(1, false)),
	upgradeStep("change the tables of the release", (*faultInjector).exerciseTableChanges),
}

// upgradeStep combines the given actions into one step of the upgrade. The step has the type fault,
// so that the injector can run and log it.
func upgradeStep(name string, parts ...func(*faultInjector)) fault {
	return fault{name, 1, func(_ context.Context, f *faultInjector, _ *rand.Rand) string {
		for _, part := range parts {
			part(f)
		}
		return "done"
	}}
}

// releaseBinaries returns the paths of the release binaries in dir.
func releaseBinaries(dir string) local.Binaries {
	return local.Binaries{Metasrv: filepath.Join(dir, "metasrv"), Metactl: filepath.Join(dir, "metactl"), TSDB: filepath.Join(dir, "tsdb")}
}

// useOldRelease configures the processes to start with the old release's binaries.
func (c *chaosRun) useOldRelease() {
	for _, m := range c.cluster.Members {
		m.ReleaseBinary = c.oldRelease.Metasrv
	}
	for _, d := range c.cluster.Datanodes[:numDatanodes-1] {
		d.ReleaseBinary = c.oldRelease.TSDB
	}
	for _, f := range c.cluster.Frontends {
		f.ReleaseBinary = c.oldRelease.TSDB
	}
}

// runUpgrade runs the steps of an upgrade. After each step, every region must accept writes, and
// both versions of metactl must report a healthy cluster.
func (f *faultInjector) runUpgrade(ctx context.Context) error {
	steps := &faultLane{faults: upgradeSteps, random: f.recoveries.random}
	f.lanes = []*faultLane{steps}
	for _, s := range steps.faults {
		if f.tryInject(ctx, steps, s); f.hasViolations() {
			return nil
		}
		if err := errors.Join(f.awaitWritesToAllRegions(ctx, time.Now()), f.awaitFullRecovery(ctx)); err != nil {
			return err
		}
		for _, metactl := range []string{f.oldRelease.Metactl, f.bin.Metactl} {
			f.retry("the cluster is healthy", func(ctx context.Context) error { return f.runMetactl(ctx, metactl, "status") })
		}
	}
	return nil
}

// restartMemberWith restarts m with the given binary. An empty path selects the current build.
func (f *faultInjector) restartMemberWith(m *local.Member, release string) {
	m.ReleaseBinary = release
	f.restartGracefully(m)
}

// restartDatanodeWith restarts d with the given binary, and waits until all replicas are in sync.
// An empty path selects the current build.
func (f *faultInjector) restartDatanodeWith(d *local.Datanode, release string) {
	f.reportIfError(d.Process.Stop())
	d.ReleaseBinary = release
	f.restartDatanode(d)
	f.reportIfError(errors.Join(f.awaitWritesToAllRegions(context.Background(), time.Now()), f.awaitFullRecovery(context.Background())))
}

// restartFrontendAction returns an action that restarts frontend i with the old release if old is
// true, and otherwise with the current build.
func restartFrontendAction(i int, old bool) func(*faultInjector) {
	return func(f *faultInjector) {
		e := f.cluster.Frontends[i]
		f.reportIfError(e.Process.Stop())
		f.load.frontendKills.Add(1)
		if e.ReleaseBinary = ""; old {
			e.ReleaseBinary = f.oldRelease.TSDB
		}
		f.reportIfError(f.startFrontend(e))
	}
}

// transferLeadership makes a member the metasrv leader.
func (f *faultInjector) transferLeadership(m *local.Member) {
	f.retry(m.ID+" leads", func(ctx context.Context) error {
		if f.cluster.Leader(ctx) == m {
			return nil
		}
		_, err := f.client.Maintenance().TransferLeadership(ctx, &metasrvpb.TransferLeadershipRequest{Id: m.ID})
		return errors.Join(err, errors.New("another member leads"))
	})
}

// upgradeMembers upgrades all members, and waits until the cluster uses their command version. The
// release may have the same version.
func (f *faultInjector) upgradeMembers() {
	for _, m := range f.cluster.Members {
		f.restartMemberWith(m, "")
	}
	f.retry("the cluster uses the command version of this build", func(ctx context.Context) error {
		hash, err := f.client.Maintenance().Hash(ctx, &metasrvpb.HashRequest{})
		if err != nil {
			return err
		}
		status, err := f.client.Cluster().Status(ctx, &metasrvpb.StatusRequest{})
		// A build has the form RELEASE/COMMAND_VERSION.
		if err == nil && !strings.HasSuffix(hash.GetBuild(), fmt.Sprintf("/%d", status.GetClusterVersion())) {
			return fmt.Errorf("it uses version %d with the build %s", status.GetClusterVersion(), hash.GetBuild())
		}
		return err
	})
}

// exerciseRegionChanges exercises the common commands. It creates and drops a table through each
// frontend, moves a replica, and fails a datanode over.
func (f *faultInjector) exerciseRegionChanges() {
	ctx, r := context.Background(), f.recoveries.random
	for _, db := range f.dbs {
		for _, statement := range []string{"CREATE TABLE IF NOT EXISTS passing (k BIGINT NOT NULL PRIMARY KEY)", "DROP TABLE IF EXISTS passing"} {
			f.retry(statement, func(ctx context.Context) error {
				_, err := db.ExecContext(ctx, statement)
				return err
			})
		}
	}
	regions := f.routes.regionIDs()
	region := regions[r.IntN(len(regions))]
	moved := f.runProcedure(ctx, fmt.Sprintf("region %d", region), 30*time.Second+f.slack, &metasrvpb.StartProcedureRequest{
		Procedure: &metasrvpb.StartProcedureRequest_MigrateRegion{MigrateRegion: &metasrvpb.MigrateRegion{RegionId: region}},
	})
	if f.out.Print("  migrate %s", moved); !strings.Contains(moved, metasrvpb.ProcedureState_PROCEDURE_STATE_DONE.String()) {
		f.reportViolation(fmt.Errorf("region %d did not move", region))
	}
	f.reportIfError(f.killSequentially(ctx, r, 1))
	f.undoLastingFaults()
}

// exerciseTableChanges alters, splits and merges tables.
func (f *faultInjector) exerciseTableChanges() {
	ctx, r := context.Background(), f.recoveries.random
	for _, change := range []func(context.Context, *faultInjector, *rand.Rand) string{alterLatest, undisturbed(doubleRegions), undisturbed(mergeRanges)} {
		f.retry("a table changes", func(context.Context) error {
			if change(ctx, f, r) == "" {
				return errors.New("the change has failed")
			}
			return nil
		})
	}
}
