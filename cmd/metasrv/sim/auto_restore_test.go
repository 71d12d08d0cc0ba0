package sim

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/logstore"
)

// saveBackup returns the path of a new backup.
func (c *autoCluster) saveBackup() string {
	var content bytes.Buffer
	c.check(c.node(c.leader()).Snapshot().Write(&content))
	file := filepath.Join(c.newFolder(), "backup.snap")
	c.check(os.WriteFile(file, content.Bytes(), 0o600))
	return file
}

// finishRestore starts the first member again after its restore, as "metasrv server" does.
func (c *autoCluster) finishRestore() {
	c.t.Helper()
	c.await("the restore", func() bool { return errors.Is(c.node(0).Err(), raftfsm.ErrRestored) })
	c.start(0)
	c.awaitVoters(3)
	if s := c.node(0).Status(); !s.Quarantined || s.MissingVoters != 0 || s.ClusterID != c.config.ExpectedClusterID {
		c.t.Fatalf("after the restore: %+v", s)
	}
}

func TestAutoRestoreWorksOnce(t *testing.T) {
	inAutoCluster(t, func(t *testing.T, c *autoCluster) {
		c.config.ExpectedClusterID = c.bootstrap(3)
		file := c.saveBackup()
		c.wipe(0, 1, 2)
		c.start(0, 1, 2)
		c.expectWait("--restore-from BACKUP", 0, 1, 2)

		c.config.RestoreFrom = file
		c.start(0, 1, 2)
		c.await("the marker", func() bool {
			markers, _ := filepath.Glob(filepath.Join(filepath.Dir(file), "*.used"))
			return len(markers) == 1
		})
		c.start(0) // kills the restore before its commit
		c.finishRestore()
		c.expectHealthy(3)

		c.wipe(0, 1, 2)
		c.config.LogStore = logstore.WAL
		c.start(0, 1, 2)
		c.expectWait("another --restore-id", 0, 1, 2)
		c.config.RestoreID = "second"
		c.start(0)
		c.finishRestore()
		c.expectHealthy(3)
	})
}

func TestAutoRestoreNeedsTheRightSettings(t *testing.T) {
	inAutoCluster(t, func(t *testing.T, c *autoCluster) {
		id := c.bootstrap(3)
		file := c.saveBackup()
		c.wipe(0, 1, 2)
		c.start(0, 1)
		c.config.RestoreFrom = file
		c.start(2)
		c.expectWait("lacks the --restore-from", 0, 1, 2)
		c.config.ExpectedClusterID = 2
		c.start(0)
		c.expectWait("but cluster 2 is expected", 0, 1, 2)
		c.config.ExpectedClusterID, c.config.RestoreFrom = id, file
		c.start(0)
		c.finishRestore()
	})
}

func TestAutoRespectsAMinorityWithData(t *testing.T) {
	inAutoCluster(t, func(t *testing.T, c *autoCluster) {
		c.bootstrap(5)
		file := c.saveBackup()
		c.wipe(0, 1, 2)
		c.start(0, 1, 2)
		c.expectWait("metasrv recover", 0, 1, 2)
		c.config.RestoreFrom, c.config.Peers = file, nil // the members with data dial the empty ones
		c.start(0, 1, 2)
		c.expectWait("metasrv recover", 0, 1, 2)
	})
}

func TestExpectedClusterPreventsANewOne(t *testing.T) {
	inAutoCluster(t, func(t *testing.T, c *autoCluster) {
		c.config.InitialClusterState, c.config.Peers, c.config.ReplaceLostMember = raftfsm.ClusterNew, nil, false
		c.start(0, 1)
		c.config.ExpectedClusterID = 2
		c.start(2)
		c.expectWait("--expect-cluster-id", 0, 1, 2)
	})
}

func TestAutoRebuildWorksOnce(t *testing.T) {
	inAutoCluster(t, func(t *testing.T, c *autoCluster) {
		c.config.ExpectedClusterID, c.config.RestoreFrom, c.config.Backups.To = 7, "datanodes", c.newFolder()
		c.start(0, 1, 2)
		c.finishRestore()
		c.await("the notice", c.hasRebuildNotice)
		c.wipe(0, 1, 2)
		c.start(0, 1, 2)
		c.expectWait("another --restore-id", 0, 1, 2)
		c.check(os.RemoveAll(c.config.Backups.To)) // like a volume that is not mounted
		c.expectWait("metasrv rebuild 7", 0, 1, 2)
	})
}

// The chart's controller switches the setting off, so a rebuild needs no marker and no notice.
func TestRebuildInTheChartNeedsNoBackups(t *testing.T) {
	inAutoCluster(t, func(t *testing.T, c *autoCluster) {
		c.config.ExpectedClusterID, c.config.RestoreFrom = 7, "datanodes"
		c.config.AdvertiseRaftAddr, c.config.InitialCluster, c.config.Peers = "db-0.db-members.prod.svc:2", nil, nil
		for _, c.config.Backups.To = range []string{"", filepath.Join(c.dir, "lost")} {
			c.wipe(0)
			c.start(0)
			c.await("the rebuild", func() bool { return errors.Is(c.node(0).Err(), raftfsm.ErrRestored) })
		}
		c.start(0)
		c.awaitVoters(1)
		if c.hasRebuildNotice() {
			t.Error("status advises to remove a setting that is switched off")
		}
	})
}

func (c *autoCluster) hasRebuildNotice() bool {
	cl := c.client()
	defer cl.Close()
	status, err := cl.Cluster().Status(c.t.Context(), &metasrvpb.StatusRequest{})
	c.check(err)
	return strings.Contains(status.String(), "rebuild_still_set")
}

func TestLostVolumesLeadToHelmValues(t *testing.T) {
	inAutoCluster(t, func(_ *testing.T, c *autoCluster) {
		c.config.ExpectedClusterID, c.config.AdvertiseRaftAddr = 7, "db-0.db-members.prod.svc:2"
		c.config.InitialCluster[0].RaftAddr = c.config.AdvertiseRaftAddr
		c.start(0)
		c.expectWait("the Helm value restore.from", 0)
	})
}
