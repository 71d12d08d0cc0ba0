package server

import (
	"encoding/hex"
	"errors"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/internal/watermark"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/memnet"
	"github.com/metasrv/metasrv/raftfsm/snapshot"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// recordKind says what a restore does with the records of one kind.
type recordKind struct {
	prefix string
	// replaced says why a restored cluster has other records of this kind. If it is empty, the
	// records are the same, except for what constant removes.
	replaced string
	// constant removes what a restore changes in a record. It may be nil.
	constant func(value []byte) []byte
	// moved is the prefix to which a restore may move records of this kind, or "".
	moved string
	// transient says that a healthy metasrv leader soon deletes such records.
	transient bool
}

// recordKinds has all kinds of records that a backup can have. If one prefix begins with another
// one, the longer one comes first.
var recordKinds = []recordKind{
	{prefix: "audit/nodes/"},
	{prefix: "audit/people/"},
	{prefix: "audit/refused/"},
	{prefix: "audit/source/"},
	{prefix: "catalog/"},
	{prefix: "cohort/"},
	{prefix: "config/", constant: without(func(c *storagepb.ClusterConfig) { c.LongestLeaseMs = 0 })},
	{prefix: "decision/end/", constant: without(func(d *metasrvpb.Decision) {
		if strings.Contains(d.Note, endedByRestore) {
			d.State, d.Note, d.Version = 0, "", 0
		}
	})},
	{prefix: "decision/open/", moved: "decision/end/", constant: without(func(d *metasrvpb.Decision) { d.State, d.Note, d.Version = 0, "", 0 })},
	{prefix: "decision/settings"},
	{prefix: "election/", replaced: "its holder may have lost it since"},
	{prefix: "group/", constant: without(func(g *storagepb.GroupRecord) {
		g.Epoch, g.Version, g.Restored, g.WriterStorageGeneration = 0, 0, false, nil
		for _, m := range g.Members {
			m.InSync, m.CompleteStorageGeneration = false, nil
		}
	})},
	{prefix: "holder/", replaced: "it may have ended since"},
	{prefix: "forks/"},
	{prefix: "kv/"},
	{prefix: "lock/", replaced: "its holder may have lost it since"},
	{prefix: "node/"},
	{prefix: "procedure/end/", constant: without(func(r *storagepb.ProcedureRecord) {
		if strings.Contains(r.Error, endedByRestore) {
			r.State, r.Error, r.Version = 0, "", 0
		}
	})},
	{prefix: "procedure/lock/", replaced: "all procedures have ended"},
	{prefix: "procedure/run/", moved: "procedure/end/", constant: without(func(r *storagepb.ProcedureRecord) { r.State, r.Version = 0, 0 })},
	{prefix: "removed-node/"},
	{prefix: "reserved-node/"},
	{prefix: "restore/", replaced: "each restore compares the replicas again"},
	{prefix: "route/", constant: without(func(r *storagepb.RouteRecord) {
		r.RouteVersion = 0
		for _, region := range r.Regions {
			region.LeaderEpoch, region.ConfVersion, region.LeaderReplicaId, region.Demoting = 0, 0, 0, false
			watermark.Clear(region) // the election after the restore sets it again
			for _, replica := range region.Replicas {
				replica.InSync = false
			}
		}
	})},
	{prefix: "schema/"},
	{prefix: "seq/", replaced: "no number may be assigned twice"},
	{prefix: "stops/", replaced: "the stops may have happened since"},
	{prefix: "sys/cluster", replaced: "the cluster begins another incarnation"},
	{prefix: "sys/config/"},
	{prefix: "sys/events/condition/", replaced: "they may have ended since"},
	{prefix: "sys/events/cursor", replaced: "the revision jumps"},
	{prefix: "sys/events/log/"},
	{prefix: "sys/leader", replaced: "the restored member leads"},
	{prefix: "sys/member-plan", replaced: "the cluster has other members", transient: true},
	{prefix: "sys/member/", replaced: "the cluster has other members"},
	{prefix: "sys/removed/", replaced: "the ids of earlier members are free"},
	{prefix: "sys/restored", replaced: "it is the time of the restore"},
	{prefix: "sys/seq/", replaced: "no number may be assigned twice"},
	{prefix: "sys/session", replaced: "clients may have done more in their sessions since"},
	{prefix: "table/", constant: without(func(r *storagepb.TableRecord) {
		r.SchemaVersion = 0
		r.SchemaVersionInBackup = 0
		if r.Retention != nil {
			r.Retention.PurgeAtMs, r.RetentionDeadlineMs = 0, 0
		}
	})},
	{prefix: "table_backup/"},
	{prefix: "table_backup_outcome"},
	{prefix: "table_name/"},
	{prefix: "table_pending/"},
	{prefix: "table_restore/"},
	{prefix: "table_retained/", replaced: "the table may have been undropped since, so it loses its deadline"},
	{prefix: "timers/", replaced: "their conditions may have ended since", transient: true},
	{prefix: "token/"},
	{prefix: "watermarks/", replaced: "the restore elects the newest replicas that exist"},
}

// counts are the records beside the sequences that count other records, and assign no ids.
var counts = []string{
	"seq/audit-nodes", "seq/audit-people", "seq/audit-refused", "seq/decisions-bytes", "seq/decisions-ended", "seq/holders",
	"seq/procedures-ended", "seq/procedures-running",
}

// endedByRestore is in the decisions and procedures that were open at the time of a backup.
const endedByRestore = "the state was restored or recovered"

// without returns a function that changes an encoded message.
func without[T any, M interface {
	*T
	proto.Message
}](change func(M)) func([]byte) []byte {
	return func(value []byte) []byte {
		m := M(new(T))
		if err := state.Decode(value, m); err != nil {
			return []byte(err.Error())
		}
		change(m)
		return state.Encode(m)
	}
}

// comparedState has what must be the same before and after a restore.
type comparedState struct {
	hash    uint64
	records map[string]string
}

// compared returns the part of a state that a restore must keep. Each record must be of a known
// kind.
func compared(t *testing.T, pairs iter.Seq2[string, []byte]) comparedState {
	t.Helper()
	c := comparedState{records: map[string]string{}}
	var h machine.Hasher
	for key, value := range pairs {
		kind := kindOf(key)
		if kind == nil {
			t.Errorf("no line in recordKinds says what a restore does with %q", key)
			continue
		}
		if kind.replaced != "" {
			continue
		}
		if kind.moved != "" {
			key = kind.moved + strings.TrimPrefix(key, kind.prefix)
		}
		if kind.constant != nil {
			value = kind.constant(value)
		}
		h.Add([]byte(key), value)
		c.records[key] = string(value)
	}
	c.hash = h.SumAt(machine.Position{})
	return c
}

func kindOf(key string) *recordKind {
	i := slices.IndexFunc(recordKinds, func(k recordKind) bool { return strings.HasPrefix(key, k.prefix) })
	if i < 0 {
		return nil
	}
	return &recordKinds[i]
}

// wantEveryKind reports the kinds of which a state has no record.
func wantEveryKind(t *testing.T, pairs map[string][]byte) {
	t.Helper()
	seen := map[string]bool{}
	for key := range pairs {
		if kind := kindOf(key); kind != nil {
			seen[kind.prefix] = true
		}
	}
	for _, kind := range recordKinds {
		if !seen[kind.prefix] && !kind.transient {
			t.Errorf("the backup has no record of %s", kind.prefix)
		}
	}
}

// wantSame reports the records in which two states differ.
func wantSame(t *testing.T, before, after comparedState) {
	t.Helper()
	if before.hash == after.hash {
		return
	}
	t.Errorf("%d records have the hash %x; after the restore, %d have %x", len(before.records), before.hash, len(after.records), after.hash)
	for key, value := range before.records {
		if got, there := after.records[key]; !there || got != value {
			t.Errorf("%q was %x, and is %x", key, value, got)
		}
	}
	for key, value := range after.records {
		if _, there := before.records[key]; !there {
			t.Errorf("%q is new: %x", key, value)
		}
	}
}

// goldenFolders returns the folders with the files of all versions, the oldest first.
func goldenFolders(t *testing.T) []string {
	t.Helper()
	folders, err := filepath.Glob("../raftfsm/testdata/golden/*")
	if err != nil || len(folders) == 0 {
		t.Fatalf("no golden files: %v", err)
	}
	return folders
}

// goldenState returns the state that every kind of command has made.
func goldenState(t *testing.T) snapshot.Snapshot {
	t.Helper()
	folders := goldenFolders(t)
	text, err := os.ReadFile(filepath.Join(folders[len(folders)-1], "state.txt"))
	if err != nil {
		t.Fatal(err)
	}
	first, rest, _ := strings.Cut(strings.TrimSpace(string(text)), "\n")
	meta := &storagepb.ImageMeta{Version: snapshot.Version}
	if _, err := fmt.Sscanf(first, "index %d term %d revision %d time %d version %d hash %x",
		&meta.Index, &meta.Term, &meta.Revision, &meta.LeaderTimeMs, &meta.ClusterVersion, &meta.StateHash); err != nil {
		t.Fatal(err)
	}
	view := machine.NewView(machine.PositionOf(meta), func(yield func(string, []byte) bool) {
		for line := range strings.Lines(rest) {
			quoted, encoded, _ := strings.Cut(strings.TrimSpace(line), "\" ")
			key, err1 := strconv.Unquote(quoted + "\"")
			value, err2 := hex.DecodeString(encoded)
			if err := errors.Join(err1, err2); err != nil {
				t.Fatalf("%s: %v", line, err)
			}
			yield(key, value)
		}
	})
	meta.Keys, meta.ClusterId = uint64(view.Len()), machine.ClusterID(view)
	return snapshot.Snapshot{Meta: meta, Pairs: view.Ascend("", "")}
}

// restoreMember starts a member that was restored from a backup.
func restoreMember(t *testing.T, file string, change ...func(*Config)) *testMemberServer {
	t.Helper()
	cfg := testConfig(t)
	cfg.RaftAddr = freeAddr(t)
	for _, c := range change {
		c(&cfg)
	}
	if err := restoreAlone(&cfg, file); err != nil {
		t.Fatal(err)
	}
	return startReal(t, cfg)
}

// restoreAlone is Restore on an empty network, so it doesn't probe the hosts that a golden state
// names as its members.
func restoreAlone(cfg *Config, file string) error {
	network := cfg.Network
	defer func() { cfg.Network = network }()
	cfg.Network = new(memnet.Net).Host("10.0.0.1")
	_, err := Restore(cfg, file)
	return err
}

// addOpenWork adds records that end with a restore: a session, a lock, an election, a procedure, a
// decision, a removed member, a reserved stop, and watermarks.
func addOpenWork(t *testing.T, n Node) {
	t.Helper()
	ctx := timeout(t)
	leadership, _ := n.Leadership()
	propose := func(kind storagepb.CommandKind, payload proto.Message, result proto.Message) {
		t.Helper()
		r, err := n.Propose(ctx, state.Proposal{Kind: kind, Payload: payload, PlannedTerm: leadership.Term})
		if err == nil && result != nil {
			err = r.Decode(result)
		}
		if err != nil {
			t.Fatalf("%s: %v", kind, err)
		}
	}
	propose(storagepb.CommandKind_COMMAND_KIND_STORE_WATERMARKS, &storagepb.StoreWatermarks{Nodes: []*storagepb.WatermarksRecord{
		{NodeId: 11, Replicas: []*storagepb.Watermark{{ReplicaId: 16, LeaderEpoch: 1, LogEpoch: 1, LogSequence: 1}}},
	}}, nil)
	propose(storagepb.CommandKind_COMMAND_KIND_REMOVE_MEMBER, &storagepb.RemoveMember{Id: "gone", RaftAddr: "127.0.0.1:1"}, nil)
	propose(storagepb.CommandKind_COMMAND_KIND_OPEN_SESSION, &storagepb.OpenSession{}, nil)
	propose(storagepb.CommandKind_COMMAND_KIND_RESERVE_STOPS, &storagepb.StopReservations{Stops: []*storagepb.StopRecord{{MemberId: "m1", Holder: "x"}}}, nil)
	holder := &storagepb.HolderResult{}
	propose(storagepb.CommandKind_COMMAND_KIND_OPEN_HOLDER, &storagepb.OpenHolder{TtlMs: 60_000}, holder)
	for _, kind := range []storagepb.ClaimKind{storagepb.ClaimKind_CLAIM_KIND_LOCK, storagepb.ClaimKind_CLAIM_KIND_ELECTION} {
		propose(storagepb.CommandKind_COMMAND_KIND_CLAIM, &storagepb.Claim{Kind: kind, Name: []byte("x"), Holder: holder.Holder}, nil)
	}
	propose(storagepb.CommandKind_COMMAND_KIND_CREATE_PROCEDURE, &storagepb.CreateProcedure{
		Spec:          &storagepb.ProcedureSpec{Kind: metasrvpb.ProcedureKind_PROCEDURE_KIND_DRAIN_NODE, NodeId: 1},
		Step:          metasrvpb.ProcedureStep_PROCEDURE_STEP_MOVE,
		StepTimeoutMs: 60_000,
	}, nil)
	propose(storagepb.CommandKind_COMMAND_KIND_RECORD_DECISIONS, &storagepb.RecordDecisions{Decisions: []*metasrvpb.Decision{{
		State: metasrvpb.DecisionState_DECISION_STATE_PROPOSED, Policy: metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RELIEF,
		Kind: metasrvpb.DecisionKind_DECISION_KIND_MOVE_REPLICA, RegionId: 1027<<32 | 1, FromNodeId: 11, ToNodeId: 13,
	}}}, nil)
}
