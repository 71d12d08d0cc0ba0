package frontend_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog/schema"
	"github.com/metasrv/metasrv/client/clienttest"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

func TestTruncateEndsWithItsConnection(t *testing.T) {
	suite.E2E(t)
	s := start(t, 1)
	s.exec("CREATE TABLE t (k INT PRIMARY KEY)")
	r := s.stopDatanode(1)
	ctx, disconnect := context.WithCancel(t.Context())
	var client sync.WaitGroup
	client.Go(func() { _, _ = s.db.ExecContext(ctx, "TRUNCATE TABLE t") })
	var p *metasrvpb.Procedure
	s.eventually("the truncation starts", func() bool {
		resp, err := s.client.Cluster().GetProcedure(t.Context(), &metasrvpb.GetProcedureRequest{ProcedureId: 1})
		p = resp.GetProcedure()
		return err == nil
	})
	disconnect()
	client.Wait()
	s.startDatanode(1, r.addr, r.dir)
	s.exec("INSERT INTO t VALUES (1)")
	if err := s.client.AwaitProcedure(t.Context(), p); err == nil || s.query("SELECT k FROM t") != "1" {
		t.Errorf("the truncation has gone on without its client: %v", err)
	}
}

func TestSplitKeyMustFitItsColumn(t *testing.T) {
	s := start(t, 1)
	for i, c := range []struct{ column, outside, inside string }{
		{"TINYINT", "128", "127"}, {"INT", "-2147483649", "-2147483647"}, {"SMALLINT UNSIGNED", "65536", "65535"},
		{"VARCHAR(2)", "abc", "äö"}, {"DATE", "2026-01-01 10:00", "2026-01-01"}, {"TIMESTAMP", "2040-01-01", "2030-01-01"},
	} {
		s.exec(fmt.Sprintf("CREATE TABLE t%d (k %s PRIMARY KEY)", i, c.column))
		region := metasrv.NewRegionID(metasrv.FirstTableID+metasrv.TableID(i), 0)
		if _, err := s.client.SplitRegion(t.Context(), region, partition.String(c.outside)); !strings.Contains(fmt.Sprint(err), "outside the range") {
			t.Errorf("%s at %s: %v", c.column, c.outside, err)
		}
		if _, err := s.client.SplitRegion(t.Context(), region, partition.String(c.inside)); err != nil {
			t.Errorf("%s at %s: %v", c.column, c.inside, err)
		}
	}
}

func TestRenameWarnsOfARule(t *testing.T) {
	s := start(t, 1)
	s.db.SetMaxOpenConns(1)
	s.exec("CREATE TABLE t (k INT PRIMARY KEY)")
	rule := &metasrvpb.PlacementRule{Name: "wide", TableName: clienttest.TableName("t"), Spread: "zone"}
	if _, err := s.client.Scheduler().ConfigureScheduler(t.Context(), &metasrvpb.ConfigureSchedulerRequest{Change: &metasrvpb.ConfigureSchedulerRequest_Rule{Rule: rule}}); err != nil {
		t.Fatal(err)
	}
	if s.exec("RENAME TABLE t TO u"); !strings.Contains(s.query("SHOW WARNINGS"), "placement rule wide") {
		t.Error("the rename has no warning")
	}
}

// The statements have looked their table up before names were swapped.
func TestOutdatedStatementsDeleteNothing(t *testing.T) {
	s := start(t, 1)
	s.exec("CREATE TABLE t (k INT PRIMARY KEY, v INT, w INT)")
	c := cluster.New(cluster.Config{Client: s.client})
	defer c.Close()
	table, err := c.Table(t.Context(), c.Name("public", "t"))
	if err != nil {
		t.Fatal(err)
	}
	s.exec("ALTER TABLE t RENAME COLUMN v TO old, RENAME COLUMN w TO v")
	if _, err := c.ChangeTable(t.Context(), table, schema.DropColumn("v")); !errors.Is(err, metasrv.ErrSchemaVersionChanged) {
		t.Errorf("the drop of the column returns %v", err)
	}
	s.exec("RENAME TABLE t TO old")
	s.exec("CREATE TABLE t (k INT PRIMARY KEY)")
	if err := c.Truncate(t.Context(), table); !errors.Is(err, metasrv.ErrSchemaVersionChanged) {
		t.Errorf("the truncation returns %v", err)
	}
}
