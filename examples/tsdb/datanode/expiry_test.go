package datanode_test

import (
	"database/sql"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv/examples/tsdb/internal/pagesums"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// TestExpiryWaitsForANewerSchema ends the time to live by a schema that the node can't store.
func TestExpiryWaitsForANewerSchema(t *testing.T) { simulated(t, testExpiryWaitsForANewerSchema) }

func testExpiryWaitsForANewerSchema(t *testing.T) {
	m := startMetasrv(t)
	m.grant(2 * time.Second)
	nodes := startAll(t, m, 2)
	createAll(t, schema("host", "t"), nodes...)
	nodes[0].mustWrite(t, "w", row(int(time.Now().UnixNano()), 1))
	short, forever, shortAgain := changedSchema(), changedSchema(), changedSchema()
	short.TtlMs = 10_000
	forever.Version, forever.LastColumnId = 3, 4
	forever.Columns = append(forever.Columns, &metasrvpb.Column{Id: 4, Name: "of_unknown_type", Nullable: true})
	shortAgain.Version, shortAgain.TtlMs = 4, short.TtlMs

	m.setSchema(1, short)
	time.Sleep(3 * time.Second)
	m.setSchema(1, forever)
	time.Sleep(20 * time.Second)
	if got := nodes[0].readW(t, 0); got != "[[1]]" {
		t.Errorf("after the time to live was removed: %s", got)
	}
	m.setSchema(1, shortAgain)
	eventually(t, "the row expires", func() bool { return nodes[0].readW(t, 0) == "[]" })
}

func TestFailingExpiryIsReported(t *testing.T) { simulated(t, testFailingExpiryIsReported) }

func testFailingExpiryIsReported(t *testing.T) {
	m := startMetasrv(t)
	m.grant(2 * time.Second)
	n := startAll(t, m, 1)[0]
	createAll(t, schema("host", "t"), n)
	n.mustWrite(t, "w", row(1, 1))
	db, err := sql.Open("sqlite", filepath.Join(n.config.DataDir, n.replica(t).GetFile())+"?vfs="+pagesums.VFS)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = db.Close() }()
	exec := func(statement string) {
		synctest.Wait() // for a sweep that holds the lock of the file
		if _, err := db.ExecContext(t.Context(), statement); err != nil {
			t.Fatal(err)
		}
	}
	exec("CREATE TRIGGER obstacle BEFORE DELETE ON data BEGIN SELECT RAISE(ABORT, 'no deletions'); END")
	short := changedSchema()
	short.TtlMs = 10_000
	m.setSchema(1, short)
	m.await(t, "the failure is reported", func() bool { return strings.Contains(m.last[1].GetNodeStat().GetExpiryError(), "no deletions") })
	exec("DROP TRIGGER obstacle")
	m.await(t, "the report ends", func() bool { return m.last[1].GetNodeStat().GetExpiryError() == "" })
	if got := n.readW(t, 0); got != "[]" {
		t.Errorf("rows after the expiry: %s", got)
	}
}
