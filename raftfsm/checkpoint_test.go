package raftfsm

import (
	"errors"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/internal/checkpoint"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Rule 12: while the checkpoint lags too far behind, the metasrv leader refuses commands of
// clients, but not its duties. It accepts them again when the checkpoint has caught up.
func TestClientsAreRefusedWhileTheCheckpointLags(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		_, n := c.leader()
		resume := n.fsm.Checkpoints.Pause() // simulates a slow disk
		n.fsm.Checkpoints.SetFlushBytes(1000)
		var err error
		for i := 0; err == nil && i < 1000; i++ {
			_, err = put(within(t, 10*time.Second), n, key(i), "value")
		}
		if !errors.Is(err, metasrv.ErrOverloaded) {
			t.Errorf("a client's write beyond the bound: %v, want ErrOverloaded", err)
		}
		l, _ := n.Leadership()
		duty := putProposal("duty", "done")
		duty.PlannedTerm = l.Term
		if _, err := n.Propose(within(t, 10*time.Second), duty); err != nil {
			t.Errorf("a duty beyond the bound: %v", err)
		}
		resume()
		eventually(t, "writes are taken again", func() bool {
			_, err := put(within(t, 10*time.Second), n, key(0), "again")
			return err == nil
		})
	})
}

func TestCheckpointShrinksWithItsState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, func(c *cluster) { c.timing.Flush = time.Second })
		_, n := c.leader()
		value := strings.Repeat("x", 256<<10)
		checkpoint := func() os.FileInfo {
			time.Sleep(3 * c.timing.Flush)
			info, err := os.Stat(checkpoint.Path(c.folder(0)))
			if err != nil {
				t.Fatal(err)
			}
			return info
		}
		fill := func() os.FileInfo {
			for i := range 32 {
				if _, err := put(within(t, time.Minute), n, key(i), value); err != nil {
					t.Fatal(err)
				}
			}
			return checkpoint()
		}
		first := fill()
		full := fill()
		if !os.SameFile(first, full) {
			t.Error("the checkpoint was written anew, although its state has the same size")
		}
		drop := &storagepb.DeleteRange{Key: []byte(key(1)), RangeEnd: []byte(key(99))}
		if _, err := n.Propose(within(t, time.Minute), state.Proposal{Kind: storagepb.CommandKind_COMMAND_KIND_DELETE_RANGE, Payload: drop}); err != nil {
			t.Fatal(err)
		}
		if small := checkpoint(); full.Size() < 30<<20 || small.Size() > 17<<20 { // bbolt grows a file in steps of 16 MiB
			t.Errorf("the checkpoint has %d bytes, and had %d with 32 times the state", small.Size(), full.Size())
		}
		mustPut(t, n, "after")
		c.stop(0)
		if v := c.start(0).View(); get(v, key(0)) != value || get(v, key(1)) != "<absent>" || get(v, "after") == "<absent>" {
			t.Error("the compacted checkpoint has another state")
		}
	})
}
