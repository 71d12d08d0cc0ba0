package server

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// wantBackupNotice checks the notice about stopped backups after the given time. Without parts,
// there must be none.
func (m *testMemberServer) wantBackupNotice(t *testing.T, after time.Duration, parts ...string) {
	t.Helper()
	var got []string
	for _, notice := range m.monitor.Notices(time.Now().Add(after)) {
		if notice.Kind() == "table_backup_overdue" {
			got = append(got, notice.String())
		}
	}
	if len(got) != min(1, len(parts)) || !contains(strings.Join(got, ""), parts...) {
		t.Errorf("after %s, the notices are %q, want %q", after, got, parts)
	}
}

func TestStatusNoticesStoppedBackupsOfTables(t *testing.T) {
	simulateLeader(t, func(t *testing.T, m *testMemberServer) {
		if _, err := m.cluster().Configure(timeout(t), &metasrvpb.ConfigureRequest{
			Change: &metasrvpb.ConfigureRequest_DropRetentionMs{DropRetentionMs: 3_600_000},
		}); err != nil {
			t.Fatal(err)
		}
		node := m.addDatanode(t, 1)
		var tables []*metasrvpb.Table
		for _, name := range []string{"a", "b", "c"} {
			tables = append(tables, tableIn(m.createTable(t, name, node)))
		}
		for range 3 {
			time.Sleep(2 * time.Second)
			for _, table := range tables {
				m.finishBackup(t, table, "")
			}
		}
		m.wantBackupNotice(t, 4*time.Second)
		m.wantBackupNotice(t, 5*time.Second, "of 3 tables", "greptime.public.a had one every 2s",
			"metactl table backup greptime.public.a --to /backups", "metactl table backups forget greptime.public.a")

		m.finishBackup(t, tables[0], "the bucket is full")
		m.wantBackupNotice(t, 5*time.Second, "of 3 tables", "failed: the bucket is full")

		if _, err := m.tableBackups().ForgetBackups(timeout(t), &metasrvpb.ForgetTableBackupsRequest{TableName: tableName("a")}); err != nil {
			t.Fatal(err)
		}
		if _, err := m.router().Delete(timeout(t), &metasrvpb.DeleteRequest{TableName: tableName("b")}); err != nil {
			t.Fatal(err)
		}
		m.wantBackupNotice(t, 5*time.Second, "of 1 table ", "greptime.public.c")

		time.Sleep(5 * time.Second)
		m.finishBackup(t, tables[2], "")
		m.wantBackupNotice(t, 0)
	})
}

func TestBackupsAndRestoresOfTablesAreEvents(t *testing.T) {
	m := startLeader(t)
	node := m.addDatanode(t, 1, followsSchemas)
	m.beginRestore(t, "unfinished")
	begun := m.beginRestore(t, "t")
	m.commit(t, begun, node)
	m.finishBackup(t, tableIn(begun), "")
	m.finishBackup(t, &metasrvpb.Table{Id: 9999, TableName: tableName("gone")}, "the table was dropped")

	want := []string{
		"table_backup_failed: table greptime.public.gone could not be backed up to /backups: the table was dropped",
		"table_backed_up: table greptime.public.t was backed up to /backups as b1 (2.0 KiB): ",
		"table_restored: table greptime.public.t was restored from /backups/b1: ",
		"table_created: table greptime.public.t was created: ",
	}
	var got []string
	eventually(t, "the events are stored", func() bool {
		resp, _ := m.cluster().ListEvents(timeout(t), &metasrvpb.ListEventsRequest{Kind: "table_"})
		got = nil
		for _, e := range resp.GetEvents() {
			got = append(got, e.GetKind()+": "+e.GetMessage()+": "+e.GetReason())
		}
		return len(got) >= len(want)
	})
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("the events (-want +got): %s", diff)
	}
}
