package main

import (
	"database/sql"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	"github.com/metasrv/metasrv/internal/proc"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server"

	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
	"github.com/metasrv/metasrv/internal/devtools/membertest"
)

// database is one member of metasrv, with datanodes and a frontend as processes.
type database struct {
	*testing.T
	cfg    server.Config
	member *server.Server
	client *client.Client
	db     *sql.DB
	dir    string
	// addrs has the addresses of the datanodes from index 1 on.
	addrs []string
	// rows has the number of acknowledged rows in each table.
	rows map[string]int
}

func startDatabase(t *testing.T) *database {
	t.Helper()
	d := &database{T: t, cfg: memberConfig(t, "m1"), dir: t.TempDir(), addrs: freeAddrs(t, 6), rows: map[string]int{}}
	d.member, d.client = membertest.Open(t, d.cfg), connect(t, d.cfg.GRPCAddr)
	startTSDB(t, "frontend", "frontend", "--metasrv", d.cfg.GRPCAddr, "--mysql-listen", d.addrs[0], "--http-listen", d.addrs[5])
	eventually(t, "the frontend is live", func() bool { return isLive(t, d.client, 101, d.addrs[0]) })
	var err error
	if d.db, err = (&local.Frontend{MySQL: d.addrs[0]}).OpenDB("public"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = d.db.Close() })
	return d
}

func (d *database) startDatanode(id uint64) *proc.Process {
	d.Helper()
	name := fmt.Sprint("datanode-", id)
	p := startTSDB(d.T, name, "datanode", "--node-id", fmt.Sprint(id), "--metasrv", d.cfg.GRPCAddr, "--listen", d.addrs[id], "--data-dir", filepath.Join(d.dir, name))
	eventually(d.T, name+" is live", func() bool { return isLive(d.T, d.client, id, d.addrs[id]) })
	return p
}

// exec repeats a statement until it succeeds.
func (d *database) exec(statement string) {
	d.Helper()
	eventually(d.T, statement, func() bool {
		_, err := d.db.ExecContext(d.Context(), statement)
		return err == nil
	})
}

func (d *database) create(table string, regions, replicas int) {
	d.Helper()
	d.exec(fmt.Sprintf("CREATE TABLE IF NOT EXISTS %s (k BIGINT NOT NULL PRIMARY KEY) COMMENT 'replicas=%d' PARTITION BY HASH (k) PARTITIONS %d",
		table, replicas, regions))
	d.write(table)
}

// write adds 100 rows to a table, and checks that it has all rows.
func (d *database) write(table string) {
	d.Helper()
	values := make([]string, 100)
	for i := range values {
		values[i] = fmt.Sprintf("(%d)", d.rows[table]+i)
	}
	d.exec("INSERT INTO " + table + " VALUES " + strings.Join(values, ","))
	d.rows[table] += len(values)
	n := 0
	eventually(d.T, "a read", func() bool { return d.db.QueryRowContext(d.Context(), "SELECT COUNT(*) FROM "+table).Scan(&n) == nil })
	if n != d.rows[table] {
		d.Fatalf("table %s has %d of %d rows", table, n, d.rows[table])
	}
}

func (d *database) saveBackup() string {
	d.Helper()
	stream, err := d.client.Maintenance().Snapshot(d.Context(), &metasrvpb.SnapshotRequest{})
	var content []byte
	for err == nil {
		var part *metasrvpb.SnapshotResponse
		part, err = stream.Recv()
		content = append(content, part.GetChunk()...)
	}
	path := filepath.Join(d.dir, "backup.snap")
	if errors.Is(err, io.EOF) {
		err = os.WriteFile(path, content, 0o600)
	}
	if err != nil {
		d.Fatal(err)
	}
	return path
}

// replaceMember discards the member's data folder, and restarts the member with the folder that
// create makes.
func (d *database) replaceMember(create func(*server.Config) error) {
	d.Helper()
	d.cfg.DataDir = d.TempDir()
	if err := errors.Join(d.member.Close(), create(&d.cfg)); err != nil {
		d.Fatal(err)
	}
	d.member, d.client = membertest.Open(d.T, d.cfg), connect(d.T, d.cfg.GRPCAddr)
}

// writeAll writes to all tables during the quarantine, and again after the quarantine.
func (d *database) writeAll(cluster uint64) {
	d.Helper()
	for table := range d.rows {
		d.write(table)
	}
	ended, err := d.client.Maintenance().EndQuarantine(d.Context(), &metasrvpb.EndQuarantineRequest{ClusterId: cluster})
	if err != nil || ended.Report.GetOrphanedTables() > 0 {
		d.Fatalf("the quarantine ends with %v, %v", ended.GetReport(), err)
	}
	for table := range d.rows {
		d.write(table)
	}
}

// moveTo moves the only region of a table to a datanode.
func (d *database) moveTo(table string, node uint64) {
	d.Helper()
	eventually(d.T, table+" has moved", func() bool {
		list, _ := d.client.Cluster().ListRegions(d.Context(), &metasrvpb.ListRegionsRequest{})
		for _, r := range list.GetRegions() {
			if r.GetTableName().GetTableName() != table || len(r.Replicas) > 1 {
				continue
			}
			// The request is refused while the move runs.
			_, _ = d.client.Cluster().StartProcedure(d.Context(), &metasrvpb.StartProcedureRequest{Procedure: &metasrvpb.StartProcedureRequest_MigrateRegion{
				MigrateRegion: &metasrvpb.MigrateRegion{RegionId: r.RegionId, ToNodeId: node},
			}})
			return r.Replicas[0].GetPeer().GetId() == node
		}
		return false
	})
}

// Rule 14: after the backup come a move to a new datanode, a new table and a failover. The backup
// is restored. Then the member is lost with all backups. No node is restarted for that.
func TestRowsSurviveRestores(t *testing.T) {
	suite.E2E(t)
	t.Parallel()
	d := startDatabase(t)
	failing := d.startDatanode(1)
	d.startDatanode(2)
	d.startDatanode(3)
	d.create("failed_over", 6, 3)
	d.create("moved", 1, 1)
	backup := d.saveBackup()

	d.startDatanode(4)
	d.moveTo("moved", 4)
	d.create("later", 4, 2)
	failing.Kill()
	for table := range d.rows {
		d.write(table)
	}

	var cluster uint64
	d.replaceMember(func(cfg *server.Config) error {
		found, err := server.Restore(cfg, backup)
		cluster = found.ClusterID
		return err
	})
	d.startDatanode(1)
	d.writeAll(cluster)

	d.replaceMember(func(cfg *server.Config) error {
		_, err := server.Rebuild(cfg, cluster)
		return err
	})
	d.writeAll(cluster)
}
