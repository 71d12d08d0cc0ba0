package replicated

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/internal/sharedlog"
)

// preparedTarget returns a target that was prepared twice, the second time with all writes.
func preparedTarget(n *localNode, writes int) (target *replica, rewroteFile bool) {
	target, source := n.replica(1), n.replica(2)
	sources, keys := []datanode.Replica{source}, hashKeys(n.t, 1)
	n.must(target.Fill(n.t.Context(), sources, keys))
	n.follow(source, 0, 1, uint64(writes), increments(1, writes)...)
	n.must(target.Fill(n.t.Context(), sources, keys))
	before, err := os.ReadFile(target.path(snapshotFile))
	n.must(errors.Join(err, target.PrepareSwitch(n.t.Context(), sources, keys)))
	after, err := os.ReadFile(target.path(snapshotFile))
	n.must(err)
	return target, !bytes.Equal(before, after)
}

func TestPreparedTargetSurvivesRestarts(t *testing.T) {
	finish := func(r *replica) error { return r.FinishFill(t.Context(), make([]datanode.Replica, 1), hashKeys(t, 1)) }
	nothing := func(*replica) error { return nil }
	for _, p := range []program{countersProgram(1), fileEngineProgram()} {
		for writes, isLarge := range map[int]bool{3: false, maxPreparedBytes / 10: true} {
			for _, beforeCrash := range []func(*replica) error{nothing, (*replica).copyPreparedToFile, finish} {
				n := newLocalNode(t, p)
				target, rewroteFile := preparedTarget(n, writes)
				if rewroteFile != isLarge || target.LogEnd() != (datanode.Position{}) {
					t.Errorf("%d writes: the pause has written a file: %t, and the log ends at %v", writes, rewroteFile, target.LogEnd())
				}
				target.giveUpLog()
				n.must(beforeCrash(target))
				n.restart()
				if target = n.replica(1); target.LogEnd().Seq == 0 {
					n.must(finish(target))
				}
				n.restart()
				target = n.replica(1)
				n.follow(target, 1, 1, 2, increments(1, 1)...) // a retry
				n.wantCounts(target, counters{"k": writes})
			}
		}
	}
}

func TestTargetThatChangesIsNoLongerPrepared(t *testing.T) {
	n := newLocalNode(t, fileEngineProgram())
	target, _ := preparedTarget(n, 3)
	source := n.storage.replicas[sharedlog.ID{Region: 2, Replica: 2}]
	n.follow(source, 3, 1, 0, increments(4, 4)...)
	n.must(errors.Join(target.Fill(t.Context(), []datanode.Replica{source}, hashKeys(t, 1)), n.storage.engine.Sync()))
	if size := n.storage.preparedBytes.Load(); size != 0 {
		t.Errorf("the discarded snapshot still counts with %d bytes", size)
	}
	n.restart()
	if ends, _ := n.replica(1).Filled(); ends != nil {
		t.Errorf("with four writes, it claims %v", ends)
	}
}

func TestTargetWithADamagedHeader(t *testing.T) {
	n := newLocalNode(t, fileEngineProgram())
	target, _ := preparedTarget(n, 3)
	changeFiles(t, n.dir, "log/*.wal", func(data []byte) []byte {
		data[bytes.LastIndex(data, []byte("id-3"))]++
		return data
	})
	n.restart()
	if _, err := n.tryReplica(1); !errors.Is(err, sharedlog.ErrDamaged) {
		t.Errorf("the target opens with %v", err)
	}
	n.must(os.WriteFile(target.path(acceptLossFile), nil, 0o600))
	target, sources, keys := n.replica(1), []datanode.Replica{n.replica(2)}, hashKeys(t, 1)
	n.must(errors.Join(target.Fill(t.Context(), sources, keys), target.FinishFill(t.Context(), sources, keys)))
	n.restart()
	n.wantCounts(n.replica(1), counters{"k": 3})
}

func TestDamagedHeaderIsNotRepairedAway(t *testing.T) {
	target, _ := preparedTarget(newLocalNode(t, fileEngineProgram()), 3)
	if target.repairLog(1, sharedlog.ErrDamaged) == nil {
		t.Error("the target goes on without its header")
	}
}

func TestSwitchGoesOnOnceTheHeaderCanBeMoved(t *testing.T) {
	n := newLocalNode(t, fileEngineProgram())
	target, _ := preparedTarget(n, 3)
	finish := func() error { return target.FinishFill(t.Context(), make([]datanode.Replica, 1), hashKeys(t, 1)) }
	n.must(os.Rename(target.info.Dir, target.info.Dir+".away"))
	if finish() == nil || target.LogEnd().Seq > 0 {
		t.Error("the log has begun without a file")
	}
	n.must(errors.Join(os.Rename(target.info.Dir+".away", target.info.Dir), finish()))
	n.restart()
	n.wantCounts(n.replica(1), counters{"k": 3})
}

func TestFilesAfterTheSwitchFitIntoTheReserve(t *testing.T) {
	n := newLocalNode(t, fileEngineProgram())
	n.storage.preparedLimit = 100
	if _, rewroteFile := preparedTarget(n, 20); !rewroteFile || n.storage.preparedBytes.Load() != 0 {
		t.Errorf("%d bytes are left for the switch", n.storage.preparedBytes.Load())
	}
}

// switchWithOlderLog prepares a target with some writes, and switches it with two more. The node
// then restarts with its log from before these two.
func switchWithOlderLog(n *localNode, writes int) datanode.ReplicaInfo {
	target, _ := preparedTarget(n, writes)
	source := n.storage.replicas[sharedlog.ID{Region: 2, Replica: 2}]
	logs, older := filepath.Join(n.dir, logDir), n.t.TempDir()
	n.must(os.CopyFS(older, os.DirFS(logs)))
	n.follow(source, uint64(writes), 1, uint64(writes+2), increments(writes+1, writes+2)...)
	ctx, sources, keys := n.t.Context(), []datanode.Replica{source}, hashKeys(n.t, 1)
	n.must(errors.Join(target.Fill(ctx, sources, keys), target.FinishFill(ctx, sources, keys)))
	n.close()
	n.must(errors.Join(os.RemoveAll(logs), os.Rename(older, logs)))
	n.start()
	info := target.info
	info.New, info.HasRole = false, true
	return info
}

func openAcceptingLoss(n *localNode, info datanode.ReplicaInfo) *replica {
	n.t.Helper()
	n.must(os.WriteFile(filepath.Join(info.Dir, acceptLossFile), nil, 0o600))
	r, err := n.openReplica(info)
	n.must(err)
	return r
}

func TestOlderLogDoesNotUndoTheSwitch(t *testing.T) {
	for _, p := range []program{countersProgram(1), fileEngineProgram()} {
		for _, writes := range []int{1, maxPreparedBytes / 10} {
			n := newLocalNode(t, p)
			info := switchWithOlderLog(n, writes)
			if _, err := n.openReplica(info); !errors.Is(err, sharedlog.ErrDamaged) {
				t.Fatalf("%d writes: the replica opens with %v", writes, err)
			}
			target := openAcceptingLoss(n, info)
			n.wantCounts(target, counters{"k": writes + 2})
			if target.LogEnd() != datanode.InheritedEntry {
				t.Errorf("%d writes: the log ends at %v", writes, target.LogEnd())
			}
		}
	}
}

func TestAcceptedLossKeepsTheOnlyReadableSnapshot(t *testing.T) {
	n := newLocalNode(t, countersProgram(1))
	info := switchWithOlderLog(n, 1)
	n.must(os.Truncate(filepath.Join(info.Dir, snapshotFile), 10))
	n.wantCounts(openAcceptingLoss(n, info), counters{"k": 1})
}
