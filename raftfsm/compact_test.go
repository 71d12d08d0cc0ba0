package raftfsm

import (
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

func TestImageShrinksWithItsState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, func(c *cluster) { c.timing.Flush = time.Second })
		_, n := c.leader()
		value := strings.Repeat("x", 256<<10)
		checkpoint := func() os.FileInfo {
			time.Sleep(3 * c.timing.Flush)
			info, err := os.Stat(imagePath(c.folder(0)))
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
			t.Error("the image was written anew, although its state has the same size")
		}
		drop := &storagepb.DeleteRange{Key: []byte(key(1)), RangeEnd: []byte(key(99))}
		if _, err := n.Propose(within(t, time.Minute), state.Proposal{Kind: storagepb.CommandKind_COMMAND_KIND_DELETE_RANGE, Payload: drop}); err != nil {
			t.Fatal(err)
		}
		if small := checkpoint(); full.Size() < 30<<20 || small.Size() > 17<<20 { // bbolt grows a file in steps of 16 MiB
			t.Errorf("the image has %d bytes, and had %d with 32 times the state", small.Size(), full.Size())
		}
		mustPut(t, n, "after")
		c.stop(0)
		if v := c.start(0).View(); get(v, key(0)) != value || get(v, key(1)) != "<absent>" || get(v, "after") == "<absent>" {
			t.Error("the compacted image has another state")
		}
	})
}

func TestSmallCheckpointsDoNotScanTheState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, n := newCluster(t, 1).leader()
		for i := range 10 * measureShare {
			mustPut(t, n, key(i))
		}
		var g sizeGauge
		now := time.Now()
		if !g.due(1, now) || g.measure(n.View(), now) < 10*measureShare*pairOverhead {
			t.Fatal("the first checkpoint doesn't measure the state")
		}
		if g.due(5, now) || !g.due(0, now.Add(measurePeriod)) || !g.due(10, now) {
			t.Errorf("it is due at the wrong time: %+v", g)
		}
	})
}
