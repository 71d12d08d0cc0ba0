package autoadmin

import (
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	largeKey = "the host 7 has 90 % of its data"
	hotKey   = "the host 7 has 90 % of its load"
)

// mostlySeven returns 7 for nine of ten keys.
func mostlySeven(n int) int {
	if n%10 == 0 {
		return scattered(n)
	}
	return 7
}

// explained returns why region 0 of the first table stays.
func (w *splitWorld) explained() string {
	return strings.Join(w.loop.WhyNotMoved(metasrv.NewRegionID(metasrv.FirstTableID, 0)), "\n")
}

func (w *splitWorld) wantExplainedOnce(text string) {
	w.t.Helper()
	if got := w.explained(); strings.Count(got, text) != 1 {
		w.t.Errorf("the region stays because of %q, want %q once", got, text)
	}
}

func (w *splitWorld) wantScans(want int) {
	w.t.Helper()
	if w.scans != want {
		w.t.Errorf("%d samples of rows were taken, want %d", w.scans, want)
	}
}

func (w *splitWorld) addLargeKey() {
	w.wcus = 0
	w.bytes = 11e9
	w.storedKey = mostlySeven
}

// skip lets time pass without a metasrv leader.
func (w *splitWorld) skip(d time.Duration) {
	w.end()
	w.end = nil
	time.Sleep(time.Until(time.Now().Add(d).Truncate(time.Minute).Add(-10 * time.Second))) // the first window ends with a minute
	w.lead()
	w.pass(3 * time.Minute)
}

// The table with two regions has a hash rule on its primary key.
func TestLargeKeyIsNamedAndRechecked(t *testing.T) {
	for _, regions := range []int{1, 2} {
		simulateSplits(t, regions, func(w *splitWorld) {
			w.addLargeKey()
			w.pass(5 * time.Minute)
			w.wantSplits("FAILED")
			w.wantHeld(largeKey)
			w.wantExplainedOnce(largeKey)
			w.wantExplainedOnce("--split-mb")
			w.lead()
			w.pass(20 * time.Second)
			w.wantExplainedOnce(largeKey)
			w.skip(30 * time.Minute)
			w.wantScans(1)
			w.skip(30 * time.Minute)
			w.wantSplits("FAILED FAILED")
			w.storedKey = scattered
			w.skip(90 * time.Minute)
			w.wantScans(2)
			w.skip(30 * time.Minute)
			w.wantSplits("FAILED FAILED DONE")
		})
	}
}

func TestKeyThatIsLargeAndHot(t *testing.T) {
	simulateSplits(t, 1, func(w *splitWorld) {
		w.addLargeKey()
		w.wcus = 900
		w.requestedKey = mostlySeven
		w.pass(5 * time.Minute)
		w.wantSplits("FAILED FAILED")
		w.wantExplainedOnce(largeKey)
		w.wantExplainedOnce(hotKey)
		w.bytes = 1e6
		w.pass(time.Minute)
		if got := w.explained(); strings.Contains(got, largeKey) {
			t.Errorf("a small region stays because of %q", got)
		}
	})
}

func TestRenewedAdviceNamesTheKey(t *testing.T) {
	simulateSplits(t, 1, func(w *splitWorld) {
		w.set(splitPolicy, metasrvpb.PolicyMode_POLICY_MODE_ADVISE)
		w.addLargeKey()
		w.pass(2 * time.Minute)
		w.review(w.wantSplits("PROPOSED")[0].DecisionId, true)
		w.pass(time.Minute)
		w.skip(time.Hour)
		w.wantSplits("FAILED PROPOSED")
		w.wantExplainedOnce(largeKey)
	})
}

// One region of nine is not worth doubling the table, so no decision samples its keys.
func TestKeyInAWideHashTable(t *testing.T) {
	simulateSplits(t, 9, func(w *splitWorld) {
		w.set(splitPolicy, metasrvpb.PolicyMode_POLICY_MODE_ADVISE)
		w.addLargeKey()
		w.pass(5 * time.Minute)
		w.wantHeld(largeKey)
		w.wantExplainedOnce(largeKey)
		w.wantScans(1)
		w.storedKey = scattered
		w.pass(time.Hour)
		w.wantScans(2)
		w.wantExplainedOnce("doubles all 9 regions")
		w.wantSplits("")
	})
	simulateSplits(t, 9, func(w *splitWorld) {
		w.requestedKey = mostlySeven
		w.pass(3 * time.Minute)
		w.wantExplainedOnce(hotKey)
		w.wantSplits("")
		w.wantScans(0)
	})
}

func TestHashTableIsDoubledWithoutSamples(t *testing.T) {
	simulateSplits(t, 2, func(w *splitWorld) {
		w.addLargeKey()
		for _, node := range w.nodes {
			node.EnableSplits(func(*metasrvpb.SampleKeys) *metasrvpb.KeySample {
				return &metasrvpb.KeySample{Error: "this database can't sample its rows"}
			})
		}
		w.pass(3 * time.Minute)
		w.wantSplits("DONE")
	})
}

// The requests are halved at 50, and the bytes at 500.
func TestManualSplitOfALargeRegionHalvesTheBytes(t *testing.T) {
	for bytes, want := range map[uint64]int64{1e6: 50, 11e9: 500} {
		simulateSplits(t, 1, func(w *splitWorld) {
			w.set(splitPolicy, metasrvpb.PolicyMode_POLICY_MODE_OFF)
			w.bytes = bytes
			w.pass(10 * time.Second)
			request := &metasrvpb.StartProcedureRequest{Procedure: &metasrvpb.StartProcedureRequest_SplitRegion{
				SplitRegion: &metasrvpb.SplitRegion{RegionId: uint64(metasrv.NewRegionID(metasrv.FirstTableID, 0))},
			}}
			_, _ = w.loop.moves.Start(w.t.Context(), request) // asks for the sample
			w.pass(2 * time.Second)
			command, err := w.loop.moves.Start(w.t.Context(), request)
			if err != nil {
				w.t.Fatal(err)
			}
			if at := command.Spec.Repartition.At.Values[0].GetInt64Value(); at != want {
				w.t.Errorf("a region of %d bytes is split at %d, want %d", bytes, at, want)
			}
		})
	}
}

func TestLargeRegionIsSplitWithoutLoadOrCapacity(t *testing.T) {
	simulateSplits(t, 1, func(w *splitWorld) {
		for _, node := range w.nodes {
			report := node.OnReport
			node.OnReport = func(req *metasrvpb.HeartbeatRequest) {
				report(req)
				req.Node.Capacity = nil
			}
		}
		w.wcus = 0
		w.pass(time.Minute)
		w.wantHeld("neither their capacity nor a load")
		w.bytes = 11e9
		w.pass(time.Minute)
		w.wantSplits("DONE")
	})
}
