package outcomes

import (
	"bytes"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/internal/sharedlog"
	"github.com/metasrv/metasrv/client/datanode/internal/writeids"
	"github.com/metasrv/metasrv/internal/devtools/seed/property"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

const everything = 1 << 62

var replica = sharedlog.ID{Region: 7, Replica: 1}

func config(dir string) Config {
	return Config{
		Path: filepath.Join(dir, "outcomes"), MinRewriteBytes: 200, Logger: slog.New(slog.DiscardHandler),
		Exists: func(id sharedlog.ID) bool { return id == replica },
	}
}

type fataler interface{ Fatal(...any) }

func must(t fataler, err error) {
	if err != nil {
		t.Fatal(err)
	}
}

func open(t fataler, dir string) *Journal {
	j, err := Open(config(dir))
	must(t, err)
	return j
}

// outcomesOf returns the entries that follow entry after, up to last, and the position of last.
func outcomesOf(after, last uint64, refused ...uint64) (*datanodepb.Outcomes, datanode.Position) {
	o := &datanodepb.Outcomes{AfterSequence: after, LastSequence: last, RefusedSequences: refused}
	for _, seq := range refused {
		o.Refusals = append(o.Refusals, &datanodepb.Refusal{Sequence: seq, Message: fmt.Append(nil, "no ", seq)})
	}
	return o, datanode.Position{Epoch: 1, Seq: last}
}

// model has, for each known entry, whether it was refused, and which build has decided that.
type model struct {
	refused     map[uint64]bool
	deciders    map[uint64]string
	after, last uint64
}

func (m *model) put(o *datanodepb.Outcomes, replaces bool) {
	if o.GetAfterSequence() > m.last {
		m.after = o.GetAfterSequence()
		m.last = o.GetAfterSequence()
	}
	takes := false // from the first new or changed outcome on
	for seq := max(m.after, o.GetAfterSequence()) + 1; seq <= o.GetLastSequence(); seq++ {
		refused := slices.Contains(o.GetRefusedSequences(), seq)
		takes = takes || seq > m.last || replaces && refused != m.refused[seq]
		if takes {
			m.refused[seq] = refused
			m.deciders[seq] = DeciderOf(o, seq)
		}
	}
	m.last = max(m.last, o.GetLastSequence())
}

func (m *model) check(t *rapid.T, h *History) {
	got := h.Slice(m.after, everything)
	if m.last > m.after && (got.GetAfterSequence() != m.after || got.GetLastSequence() != m.last || h.Last().Epoch != 1) {
		t.Fatalf("the range is %v up to %v, want %d to %d", got, h.Last(), m.after, m.last)
	}
	for seq := m.after + 1; seq <= m.last; seq++ {
		message, _ := MessageOf(got, seq)
		if IsRefused(got, seq) != m.refused[seq] || m.refused[seq] != (string(message) == fmt.Sprint("no ", seq)) {
			t.Fatalf("entry %d in %v: want refused: %t", seq, got, m.refused[seq])
		}
		if DeciderOf(got, seq) != m.deciders[seq] {
			t.Fatalf("entry %d in %v: want the build %q", seq, got, m.deciders[seq])
		}
	}
}

func TestJournalAgainstAModel(t *testing.T) {
	dir := t.TempDir()
	property.Check(t, func(t *rapid.T) {
		must(t, os.RemoveAll(config(dir).Path))
		j := open(t, dir)
		m := &model{refused: map[uint64]bool{}, deciders: map[uint64]string{}}
		defer func() { j.discardFile() }()
		must(t, j.Maintain())
		draw := func() (*datanodepb.Outcomes, datanode.Position) {
			after := rapid.Uint64Range(m.last-min(m.last, 4), m.last+1).Draw(t, "after")
			last := after + rapid.Uint64Range(1, 4).Draw(t, "count")
			refused := rapid.SliceOfDistinct(rapid.Uint64Range(after+1, last), rapid.ID).Draw(t, "refused")
			o, position := outcomesOf(after, last, slices.Sorted(slices.Values(refused))...)
			if build := rapid.SampledFrom([]string{"", "v1", "v2"}).Draw(t, "build"); build != "" {
				decidedAfter := rapid.Uint64Range(after, last-1).Draw(t, "decidedAfter")
				o.Decisions = []*datanodepb.Decision{{AfterSequence: decidedAfter, LastSequence: last, Build: build}}
			}
			return o, position
		}
		for range 12 {
			switch rapid.SampledFrom([]string{"put", "put", "extend", "trim", "reset", "maintain", "kill"}).Draw(t, "step") {
			case "put":
				o, last := draw()
				j.History(replica).Put(o, last)
				m.put(o, true)
			case "extend":
				o, last := draw()
				j.History(replica).Extend(o, last)
				m.put(o, false)
			case "trim":
				seq := rapid.Uint64Range(m.after, m.last).Draw(t, "seq")
				j.History(replica).Trim(seq, 1)
				m.after = j.History(replica).Slice(0, everything).GetAfterSequence()
				if m.after > seq {
					t.Fatalf("the outcomes up to %d are gone", m.after)
				}
			case "reset":
				j.History(replica).Reset()
				m.after = 0
				m.last = 0
			case "maintain":
				must(t, j.Maintain())
			case "kill":
				j.Write()
				j.discardFile()
				j = open(t, dir)
				must(t, j.Maintain())
				j.History(replica).Trim(m.after, 0)
				m.after = min(m.after, j.History(replica).Slice(0, everything).GetAfterSequence())
			}
			m.check(t, j.History(replica))
		}
	})
}

func TestDamageLosesOnlyLaterOutcomes(t *testing.T) {
	dir := t.TempDir()
	j := open(t, dir)
	for seq := range uint64(3) {
		j.History(replica).Extend(outcomesOf(2*seq, 2*seq+2, 2*seq+1))
		must(t, j.Sync())
	}
	j.Close()
	intact, err := os.ReadFile(config(dir).Path)
	must(t, err)
	for i := range intact {
		flipped := bytes.Clone(intact)
		flipped[i] ^= 1
		for _, data := range [][]byte{flipped, intact[:i], append(bytes.Clone(intact[:i]), make([]byte, 64)...)} {
			must(t, os.WriteFile(config(dir).Path, data, 0o600))
			got := open(t, dir).History(replica).Slice(0, everything)
			if want := Within([]uint64{1, 3, 5}, 0, got.GetLastSequence()); !slices.Equal(got.GetRefusedSequences(), want) {
				t.Fatalf("damage at byte %d gives %v", i, got)
			}
		}
	}
}

func TestSyncReplacesAFileThatHasFailed(t *testing.T) {
	dir := t.TempDir()
	j := open(t, dir)
	j.AddBuild("v1")
	must(t, j.Sync())
	must(t, j.file.Close())
	j.History(replica).Extend(outcomesOf(0, 2, 1))
	j.Write()
	must(t, j.Sync())
	defer j.Close()
	reopened := open(t, dir)
	if got := reopened.History(replica).Slice(0, everything); !IsRefused(got, 1) || reopened.BuildName(BuildID("v1")) != "v1" {
		t.Errorf("the file has %v", got)
	}
}

func TestFileAndMemoryAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		j := open(t, dir)
		defer j.Close()
		dropped := sharedlog.ID{Region: 8, Replica: 2}
		j.History(dropped).Extend(outcomesOf(0, 1, 1))
		h := j.History(replica)
		for seq := range uint64(100) {
			o, last := outcomesOf(seq, seq+1, seq+1)
			o.Decisions = []*datanodepb.Decision{{AfterSequence: seq, LastSequence: seq + 1, Build: fmt.Sprint(seq % 2)}}
			h.Extend(o, last)
			time.Sleep(writeids.Lifetime / 2)
			h.Trim(seq, 5)
			must(t, j.Maintain())
		}
		file, err := os.Stat(config(dir).Path)
		must(t, err)
		if file.Size() > 2*config(dir).MinRewriteBytes || len(h.refused) != 5 || len(h.messages) != 2 || len(j.histories) != 1 {
			t.Errorf("the file has %d bytes, for %d replicas, %d refusals and %d messages", file.Size(), len(j.histories), len(h.refused), len(h.messages))
		}
		if len(h.decisions) != minDecisions {
			t.Errorf("the history has %d decisions", len(h.decisions))
		}
	})
}
