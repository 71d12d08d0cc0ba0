package outcomes

import (
	"os"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/internal/devtools/seed/property"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

const lastDrawn = 8

// drawWithGaps returns outcomes that follow an entry up to maxAfter.
func drawWithGaps(t *rapid.T, maxAfter uint64) (*datanodepb.Outcomes, datanode.Position) {
	after := rapid.Uint64Range(0, maxAfter).Draw(t, "after")
	o, last := outcomesOf(after, rapid.Uint64Range(max(after+1, lastDrawn/2), lastDrawn+1).Draw(t, "last"))
	for seq := after + 1; seq <= last.Seq; seq++ {
		switch rapid.SampledFrom([]string{"applied", "refused", "decided", "unknown", "intended"}).Draw(t, "outcome") {
		case "refused":
			o.RefusedSequences = append(o.RefusedSequences, seq)
		case "decided":
			o.Decisions = append(o.Decisions, &datanodepb.Decision{AfterSequence: seq - 1, LastSequence: seq, Build: "v2"})
		case "unknown":
			o.Decisions = append(o.Decisions, &datanodepb.Decision{AfterSequence: seq - 1, LastSequence: seq, IsGap: true})
		case "intended":
			o.Decisions = append(o.Decisions, &datanodepb.Decision{AfterSequence: seq - 1, LastSequence: seq, Build: "v2", IsGap: true})
		}
	}
	return o, last
}

func TestAdoptTakesAllThatTheLeaderKnows(t *testing.T) {
	dir := t.TempDir()
	property.Check(t, func(t *rapid.T) {
		must(t, os.RemoveAll(config(dir).Path))
		j := open(t, dir)
		defer j.discardFile()
		h := j.History(replica)
		own, end := drawWithGaps(t, lastDrawn/2)
		h.Extend(own, end)
		must(t, j.Sync())
		theirs, last := drawWithGaps(t, min(end.Seq, lastDrawn))
		h.Adopt(theirs, last)
		j.Write()

		got := h.Slice(0, everything)
		if stored := open(t, dir).History(replica).Slice(0, everything); !proto.Equal(stored, got) {
			t.Fatalf("the file has %v, want %v", stored, got)
		}
		if FirstInDoubt(got, theirs) != 0 || h.Adopt(theirs, last) {
			t.Fatalf("%v still differs from %v", got, theirs)
		}
		for seq := uint64(1); seq <= max(end.Seq, last.Seq); seq++ {
			source := own
			if Covers(theirs, seq) {
				source = theirs
			}
			isKept := Covers(got, seq) == Covers(source, seq) && IsRefused(got, seq) == IsRefused(source, seq)
			if name := DeciderOf(theirs, seq); name != "" && DeciderOf(got, seq) != name {
				t.Fatalf("entry %d of %v lacks the build in %v", seq, got, theirs)
			}
			if !isKept && (!InGap(theirs, seq) || !InGap(got, seq)) {
				t.Fatalf("entry %d: %v and %v have become %v", seq, own, theirs, got)
			}
		}
	})
}

// Release 0.4.0 reads only the range and the refusals.
func TestOutcomesAfterTheLastGapAreAllKnown(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		o, last := drawWithGaps(t, 2)
		cut := AfterLastGap(o)
		if after := cut.GetAfterSequence(); after != o.GetAfterSequence() && !InGap(o, after) || cut.GetLastSequence() != last.Seq {
			t.Fatalf("%v has become %v", o, cut)
		}
		for seq := cut.GetAfterSequence() + 1; seq <= last.Seq; seq++ {
			if !Covers(o, seq) || IsRefused(cut, seq) != IsRefused(o, seq) {
				t.Fatalf("entry %d: %v has become %v", seq, o, cut)
			}
		}
	})
}

func TestTrimmedGapStaysUnknown(t *testing.T) {
	h := open(t, t.TempDir()).History(replica)
	for seq := uint64(0); seq < 4*minDecisions; seq += 2 {
		o, last := outcomesOf(seq+1, seq+2)
		h.Extend(WithGap(seq, o), last)
	}
	h.Trim(everything, 0)
	if got := h.Slice(0, everything); Covers(got, 1) || len(got.GetDecisions()) != minDecisions {
		t.Errorf("the history is %v", got)
	}
}

func TestGapAfterACrashNamesTheBuildOfTheIntent(t *testing.T) {
	dir := t.TempDir()
	j := open(t, dir)
	j.History(replica).Extend(outcomesOf(0, 1))
	j.History(replica).SetIntent("v2", 3)
	j.Close()
	h := open(t, dir).History(replica)
	h.AddGap(datanode.Position{Epoch: 1, Seq: 4})
	got := h.Slice(0, everything)
	if !Covers(got, 1) || !InGap(got, 2) || DeciderOf(got, 3) != "v2" || !InGap(got, 4) || DeciderOf(got, 4) != "" || h.ClearIntent() {
		t.Errorf("the history is %v", got)
	}
}
