package server

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/testing/protocmp"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/internal/backuplog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

var (
	tableNotFound = refusal{Code: codes.NotFound, Reason: "TABLE_NOT_FOUND"}
	creationEnded = refusal{Code: codes.FailedPrecondition, Reason: "CREATION_ENDED"}
)

func (m *testMemberServer) tableBackups() metasrvpb.TableBackupsClient {
	return metasrvpb.NewTableBackupsClient(m.conn)
}

// followsSchemas makes a test datanode able to hold a table with the schema of changedSchema.
func followsSchemas(d *testDatanode) {
	d.keepsLeases = true
	d.abilities = []metasrvpb.Ability{metasrvpb.Ability_ABILITY_ALTER, metasrvpb.Ability_ABILITY_TTL, metasrvpb.Ability_ABILITY_MIN_IN_SYNC}
}

// changedSchema returns the schema of a table that has got a ttl, and has dropped and renamed
// columns.
func changedSchema() *metasrvpb.TableSchema {
	return &metasrvpb.TableSchema{
		Columns: []*metasrvpb.Column{
			{Name: "host", Type: metasrvpb.DataType_DATA_TYPE_STRING, Id: 1, OriginalName: "host"},
			{Name: "ts", Type: metasrvpb.DataType_DATA_TYPE_TIMESTAMP, Id: 2, OriginalName: "ts"},
			{Name: "load", Type: metasrvpb.DataType_DATA_TYPE_FLOAT64, Nullable: true, Id: 4, OriginalName: "usage"},
		},
		PrimaryKey: []string{"host"}, TimeIndex: "ts", Options: map[string]string{"ttl": "1h"},
		TtlMs: 3_600_000, Version: 7, MinVersion: 6, MinRouteVersion: 12, LastColumnId: 5,
	}
}

func restoreRequest(name string, change ...func(*metasrvpb.CreateRequest)) *metasrvpb.BeginTableRestoreRequest {
	table := createRequest(name, func(r *metasrvpb.CreateRequest) {
		r.Schema = changedSchema()
		r.Replicas = 1
	})
	for _, c := range change {
		c(table)
	}
	return &metasrvpb.BeginTableRestoreRequest{Table: table, Source: "/backups/b1"}
}

func (m *testMemberServer) beginRestore(t *testing.T, name string) *metasrvpb.RouteResponse {
	t.Helper()
	resp, err := m.tableBackups().BeginRestore(timeout(t), restoreRequest(name))
	if err != nil {
		t.Fatal(err)
	}
	return resp
}

func (m *testMemberServer) renewRestore(t *testing.T, begun *metasrvpb.RouteResponse) error {
	t.Helper()
	route := begun.GetTableRoutes()[0]
	req := &metasrvpb.RenewTableRestoreRequest{TableId: route.GetTable().GetId(), CreationToken: route.GetCreationToken()}
	_, err := m.tableBackups().RenewRestore(timeout(t), req)
	return err
}

func (m *testMemberServer) finishBackup(t *testing.T, table *metasrvpb.Table, failure string) {
	t.Helper()
	if _, err := m.tableBackups().FinishBackup(timeout(t), &metasrvpb.FinishTableBackupRequest{
		TableName: table.GetTableName(), TableId: table.GetId(), BackupId: "b1", Location: "/backups", SizeBytes: 2048, Error: failure,
	}); err != nil {
		t.Fatal(err)
	}
}

func (m *testMemberServer) backupsOf(t *testing.T, table *metasrvpb.Table) *storagepb.TableBackupsRecord {
	t.Helper()
	record, err := backuplog.Backups(m.node.View(), metasrv.TableID(table.GetId()))
	if err != nil {
		t.Fatal(err)
	}
	return record
}

// firstRequestID returns a header with the first request id of a new session.
func (m *testMemberServer) firstRequestID(t *testing.T) *metasrvpb.RequestHeader {
	t.Helper()
	session, err := m.cluster().OpenSession(timeout(t), &metasrvpb.OpenSessionRequest{})
	if err != nil {
		t.Fatal(err)
	}
	return &metasrvpb.RequestHeader{RequestId: &metasrvpb.RequestId{Session: session.GetSession(), Sequence: 1}}
}

// passLeaderTime advances the leader's clock, and lets the creation loop look at it.
func (m *testMemberServer) passLeaderTime(d time.Duration) {
	const scans = 500 * time.Millisecond
	time.Sleep(scans)
	m.node.Advance(d)
	time.Sleep(scans)
	synctest.Wait()
}

func tableIn(resp *metasrvpb.RouteResponse) *metasrvpb.Table {
	return resp.GetTableRoutes()[0].GetTable()
}

func TestBeginBackupReturnsRouteAndSettings(t *testing.T) {
	m := startLeader(t)
	nodes := []*testDatanode{m.addDatanode(t, 1, followsSchemas), m.addDatanode(t, 2, followsSchemas)}
	if _, err := m.cluster().Configure(timeout(t), &metasrvpb.ConfigureRequest{
		Change: &metasrvpb.ConfigureRequest_MinInSyncReplicas{MinInSyncReplicas: 2},
	}); err != nil {
		t.Fatal(err)
	}
	for name, minInSync := range map[string]uint32{"own": 2, "default": 0} {
		created, err := m.router().Create(timeout(t), createRequest(name, func(r *metasrvpb.CreateRequest) {
			r.MinInSyncReplicas = minInSync
			r.UncleanFailover = true
		}))
		if err != nil {
			t.Fatal(err)
		}
		req := &metasrvpb.BeginTableBackupRequest{TableName: tableName(name)}
		_, err = m.tableBackups().BeginBackup(timeout(t), req)
		wantRefusal(t, err, tableNotFound)
		m.commit(t, created, nodes...)

		routes, err := m.router().Route(timeout(t), &metasrvpb.RouteRequest{TableNames: []*metasrvpb.TableName{tableName(name)}})
		if err != nil {
			t.Fatal(err)
		}
		got, err := m.tableBackups().BeginBackup(timeout(t), req)
		if err != nil {
			t.Fatal(err)
		}
		want := &metasrvpb.BeginTableBackupResponse{
			Header: got.GetHeader(), Peers: routes.GetPeers(), TableRoute: routes.GetTableRoutes()[0],
			Replicas: 2, MinInSyncReplicas: minInSync, UncleanFailover: true,
		}
		if diff := cmp.Diff(want, got, protocmp.Transform()); diff != "" {
			t.Errorf("table %s (-want +got): %s", name, diff)
		}
	}
}

func TestBeginBackupReturnsTheSchemaOfTheDatanodes(t *testing.T) {
	m := startLeader(t)
	node := m.addDatanode(t, 1, followsSchemas)
	begun := m.beginRestore(t, "t")
	m.commit(t, begun, node)
	altered := changedSchema()
	altered.Columns[2].Name = "other" // datanodes can't follow this
	if _, err := m.catalog().AlterTable(timeout(t), &metasrvpb.AlterTableRequest{
		TableId: tableIn(begun).GetId(), ExpectedSchemaVersion: 7, Schema: altered,
	}); err != nil {
		t.Fatal(err)
	}
	got, err := m.tableBackups().BeginBackup(timeout(t), &metasrvpb.BeginTableBackupRequest{TableName: tableName("t")})
	if diff := cmp.Diff(tableIn(begun).GetSchema(), got.GetTableRoute().GetTable().GetSchema(), protocmp.Transform()); diff != "" || err != nil {
		t.Errorf("%v (-want +got): %s", err, diff)
	}
}

func TestTableBackupErrors(t *testing.T) {
	m := startLeader(t)
	c := m.tableBackups()
	_, err := c.BeginBackup(timeout(t), &metasrvpb.BeginTableBackupRequest{TableName: tableName("")})
	wantRefusal(t, err, invalid("table_name.table_name"))
	_, err = c.FinishBackup(timeout(t), &metasrvpb.FinishTableBackupRequest{TableName: tableName(""), TableId: 1})
	wantRefusal(t, err, invalid("table_name.table_name"))
	_, err = c.FinishBackup(timeout(t), &metasrvpb.FinishTableBackupRequest{TableName: tableName("t")})
	wantRefusal(t, err, invalid("table_id"))
	_, err = c.ForgetBackups(timeout(t), &metasrvpb.ForgetTableBackupsRequest{TableName: tableName("")})
	wantRefusal(t, err, invalid("table_name.table_name"))
	_, err = c.ForgetBackups(timeout(t), &metasrvpb.ForgetTableBackupsRequest{TableName: tableName("t")})
	wantRefusal(t, err, tableNotFound)
}

func TestRetriedFinishBackupCountsOnce(t *testing.T) {
	m := startLeader(t)
	table := tableIn(m.createTable(t, "t", m.addDatanode(t, 1)))
	req := &metasrvpb.FinishTableBackupRequest{Header: m.firstRequestID(t), TableName: table.GetTableName(), TableId: table.GetId()}
	for range 2 {
		if _, err := m.tableBackups().FinishBackup(timeout(t), req); err != nil {
			t.Fatal(err)
		}
	}
	if r := m.backupsOf(t, table); r.LastCompleteMs == 0 || len(r.EarlierCompleteMs) != 0 {
		t.Errorf("the record is %v, want one backup", r)
	}
}

func TestRecordOfBackupsIsBounded(t *testing.T) {
	m := startLeader(t)
	table := tableIn(m.createTable(t, "t", m.addDatanode(t, 1)))
	for range 20 {
		m.finishBackup(t, table, "")
	}
	m.finishBackup(t, table, "x"+strings.Repeat("é", 5000))
	if r := m.backupsOf(t, table); len(r.EarlierCompleteMs) != 15 || len(r.LastError) > 520 || !strings.HasSuffix(r.LastError, "é…") {
		t.Errorf("the record is %v", r)
	}
}

func TestRemovedTableLeavesNoRecordsOfBackups(t *testing.T) {
	m := startLeader(t)
	node := m.addDatanode(t, 1, followsSchemas)
	begun := m.beginRestore(t, "t")
	m.commit(t, begun, node)
	table := tableIn(begun)
	id := metasrv.TableID(table.GetId())
	m.finishBackup(t, table, "")
	if _, err := m.router().Delete(timeout(t), &metasrvpb.DeleteRequest{TableName: table.GetTableName(), Purge: true}); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the table is removed", func() bool {
		node.beat(t)
		_, err := catalog.GetTable(m.node.View(), id)
		return errors.Is(err, metasrv.ErrTableNotFound)
	})
	m.finishBackup(t, table, "")
	if r := m.backupsOf(t, table); r.LastCompleteMs != 0 {
		t.Errorf("the backups have the record %v", r)
	}
	if r, err := backuplog.Restore(m.node.View(), id); r != nil || err != nil {
		t.Errorf("the restore has the record %v, %v", r, err)
	}
}

func TestRestoredTableContinuesItsSchema(t *testing.T) {
	m := startLeader(t)
	node := m.addDatanode(t, 1, followsSchemas)
	begun := m.beginRestore(t, "t")
	want := changedSchema()
	want.MinRouteVersion = 0
	if diff := cmp.Diff(want, tableIn(begun).GetSchema(), protocmp.Transform()); diff != "" {
		t.Errorf("the schema (-want +got): %s", diff)
	}
	m.commit(t, begun, node)
	column := &metasrvpb.Column{Name: "new", Type: metasrvpb.DataType_DATA_TYPE_INT64, Nullable: true}
	changed, err := m.catalog().ChangeTable(timeout(t), &metasrvpb.ChangeTableRequest{
		TableName: tableName("t"), ExpectedSchemaVersion: 7,
		Changes: []*metasrvpb.TableChange{{Change: &metasrvpb.TableChange_AddColumn_{AddColumn: &metasrvpb.TableChange_AddColumn{Column: column}}}},
	})
	if err != nil {
		t.Fatal(err)
	}
	if s := changed.GetTable().GetSchema(); s.GetVersion() != 8 || s.GetColumns()[3].GetId() != 6 {
		t.Errorf("the next schema is %v, want version 8 and the column id 6", s)
	}
}

// The caller creates each replica as a learner without a leader, and fills it.
func TestRestoredReplicasGetTheirRolesOnlyAfterTheCommit(t *testing.T) {
	simulateLeader(t, func(t *testing.T, m *testMemberServer) {
		d, other := m.addLeased(t, 1), m.addLeased(t, 2)
		begun, err := m.tableBackups().BeginRestore(timeout(t), &metasrvpb.BeginTableRestoreRequest{Table: createRequest("t")})
		if err != nil {
			t.Fatal(err)
		}
		var report []*metasrvpb.RegionStat
		for _, r := range createdBy(begun, nil) {
			if r.GetNodeId() == d.id {
				report = append(report, &metasrvpb.RegionStat{
					RegionId: r.GetRegionId(), ReplicaId: r.GetReplicaId(), Role: metasrvpb.ReplicaRole_REPLICA_ROLE_LEARNER, LeaderEpoch: 2, ConfVersion: 1,
				})
			}
		}
		d.send(report...)
		resp := d.await("an answer", func(r *metasrvpb.HeartbeatResponse) bool { return r.GetSequence() == d.sequence })
		if got := instructions(t, resp); len(got) > 0 {
			t.Errorf("before the commit, the datanode got %v", got)
		}
		committed := time.Now()
		m.commit(t, begun, d.testDatanode, other.testDatanode)
		resp = d.await("the roles, without another heartbeat", func(r *metasrvpb.HeartbeatResponse) bool { return len(r.GetPayload()) == len(report) })
		if took := time.Since(committed); took > 100*time.Millisecond {
			t.Errorf("the roles came after %s", took)
		}
		for _, i := range instructions(t, resp) {
			config := i.GetCatchUpRegion().GetConfig()
			if promote := i.GetPromoteRegion(); promote != nil {
				config = promote.GetConfig()
			}
			if config.GetLeaderEpoch() != 2 || config.GetConfVersion() != 2 || config.GetLeaderReplicaId() == 0 {
				t.Errorf("the datanode got %v", i)
			}
		}
	})
}

func TestBeginRestoreErrors(t *testing.T) {
	m := startLeader(t)
	m.createTable(t, "taken", m.addDatanode(t, 1, followsSchemas))
	m.addDatanode(t, 2, func(d *testDatanode) {
		d.keepsLeases = true
		d.abilities = []metasrvpb.Ability{metasrvpb.Ability_ABILITY_ALTER}
	})
	withSchema := func(change func(*metasrvpb.TableSchema)) *metasrvpb.BeginTableRestoreRequest {
		return restoreRequest("t", func(r *metasrvpb.CreateRequest) { change(r.Schema) })
	}
	for name, test := range map[string]struct {
		req  *metasrvpb.BeginTableRestoreRequest
		want refusal
	}{
		"no table":        {&metasrvpb.BeginTableRestoreRequest{}, invalid("table")},
		"no name":         {restoreRequest(""), invalid("table.table_name.table_name")},
		"existing name":   {restoreRequest("taken"), refusal{Code: codes.AlreadyExists, Reason: "TABLE_ALREADY_EXISTS"}},
		"column id twice": {withSchema(func(s *metasrvpb.TableSchema) { s.Columns[1].Id = 1 }), invalid("schema.columns")},
		"min_version":     {withSchema(func(s *metasrvpb.TableSchema) { s.MinVersion = 8 }), invalid("schema")},
		"a datanode lacks ttl": {
			restoreRequest("t", func(r *metasrvpb.CreateRequest) { r.Replicas = 2 }), refusal{Code: codes.FailedPrecondition, Reason: "NODE_LACKS_ABILITY"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := m.tableBackups().BeginRestore(timeout(t), test.req)
			wantRefusal(t, err, test.want)
		})
	}
}

func TestRetriedBeginRestoreReturnsFirstResult(t *testing.T) {
	m := startLeader(t)
	m.addDatanode(t, 1, followsSchemas)
	req := restoreRequest("t")
	req.Header = m.firstRequestID(t)
	first, err := m.tableBackups().BeginRestore(timeout(t), req)
	if err != nil {
		t.Fatal(err)
	}
	again, err := m.tableBackups().BeginRestore(timeout(t), req)
	if diff := cmp.Diff(first, again, protocmp.Transform()); diff != "" {
		t.Errorf("the retry was served differently: %v, %s", err, diff)
	}
}

func TestRestoreLastsWhileItIsRenewed(t *testing.T) {
	simulateLeader(t, func(t *testing.T, m *testMemberServer) {
		m.addDatanode(t, 1, followsSchemas)
		begun := m.beginRestore(t, "t")
		for range 3 {
			m.passLeaderTime(50 * time.Second)
			if err := m.renewRestore(t, begun); err != nil {
				t.Fatal(err)
			}
		}
		m.passLeaderTime(time.Minute)
		wantRefusal(t, m.renewRestore(t, begun), creationEnded)
	})
}

func TestNewLeaderGivesARestoreAFullTimeout(t *testing.T) {
	simulateLeader(t, func(t *testing.T, m *testMemberServer) {
		m.addDatanode(t, 1, followsSchemas)
		begun := m.beginRestore(t, "t")
		m.passLeaderTime(50 * time.Second)
		m.node.follow(otherMember())
		m.lead(t)
		m.passLeaderTime(50 * time.Second)
		if err := m.renewRestore(t, begun); err != nil {
			t.Error(err)
		}
	})
}

func TestRenewRestoreErrors(t *testing.T) {
	m := startLeader(t)
	node := m.addDatanode(t, 1, followsSchemas)
	wantRefusal(t, m.renewRestore(t, &metasrvpb.RouteResponse{TableRoutes: []*metasrvpb.TableRoute{{}}}), invalid("table_id"))

	created, err := m.router().Create(timeout(t), createRequest("created"))
	if err != nil {
		t.Fatal(err)
	}
	wantRefusal(t, m.renewRestore(t, created), invalid("table_id"))

	committed := m.beginRestore(t, "committed")
	m.commit(t, committed, node)
	wantRefusal(t, m.renewRestore(t, committed), creationEnded)

	otherToken := m.beginRestore(t, "t")
	otherToken.TableRoutes[0].CreationToken++
	wantRefusal(t, m.renewRestore(t, otherToken), creationEnded)
}

func TestQuotaRefusesARestore(t *testing.T) {
	m := startLeader(t)
	m.addDatanode(t, 1, followsSchemas)
	if _, err := m.store().Put(timeout(t), &metasrvpb.PutRequest{Key: []byte("large"), Value: make([]byte, 1<<20)}); err != nil {
		t.Fatal(err)
	}
	if _, err := m.cluster().Configure(timeout(t), &metasrvpb.ConfigureRequest{
		Change: &metasrvpb.ConfigureRequest_StateQuotaBytes{StateQuotaBytes: 1 << 20},
	}); err != nil {
		t.Fatal(err)
	}
	if _, err := m.tableBackups().BeginRestore(timeout(t), restoreRequest("t")); refusalOf(err).Reason != metasrv.ErrQuotaExceeded.Reason {
		t.Errorf("the restore of a table into a full state: %v", err)
	}
}
