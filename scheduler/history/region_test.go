package history

import (
	"bytes"
	"errors"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/load"
)

// recordNumbered records one window of table 7. Each region writes 10 times its number plus 10.
func recordNumbered(t *testing.T, l *Loop, numbers ...uint32) {
	t.Helper()
	units := newTableLoadCounters(router.NewRegionIndex(numbers))
	for i, number := range numbers {
		units.regions[i] = regionLoadCounter{wcus: float64(10*number + 10), reported: true}
	}
	at := l.lastWindowEnd + load.Window
	l.recordRegions(t.Context(), at, map[metasrv.TableID]tableLoadCounters{7: units}, time.Second)
	l.endWindow(at, nil, time.Second)
}

// Regions keep their histories when a split or a merge changes their positions.
func TestHistoriesFollowRegionNumbers(t *testing.T) {
	l, follower, loaded := &Loop{Store: NewStore(), windowSeconds: load.Window}, NewStore(), NewStore()
	recordNumbered(t, l, 0, 1, 2)
	recordNumbered(t, l, 8, 5, 1, 2)
	recordNumbered(t, l, 8, 5, 9, 1)
	var saved bytes.Buffer
	if err := errors.Join(follower.catchUp(t.Context(), (&link{leader: l.Store}).ask), l.Save(&saved, Origin{})); err != nil {
		t.Fatal(err)
	}
	if err := loaded.Load(t.Context(), &saved, int64(saved.Len()), Origin{}); err != nil {
		t.Fatal(err)
	}
	now, want := time.Unix(l.lastWindowEnd, 0), []uint32{1, 5, 8, 9}
	for name, s := range map[string]*Store{"leader": l.Store, "follower": follower, "loaded": loaded} {
		histories := s.Snapshot().Histories(7, router.SequentialIndex(10))
		for number := range uint32(10) {
			r, exists := s.Region(metasrv.NewRegionID(7, number), now), slices.Contains(want, number)
			if r.Known != exists || exists && !near(r.Present, load.Load{Write: float32(10*number + 10)}, 0.02) || histories[number].HasObservations() != exists {
				t.Errorf("%s: region %d has the load %v, known: %t", name, number, r.Present, r.Known)
			}
		}
		if got := s.seriesOf(7, now); !slices.EqualFunc(got, want, func(r RegionSeries, n uint32) bool { return r.Region.Number() == n }) {
			t.Errorf("%s: lists %v, want the regions %d", name, got, want)
		}
		if got := s.busiestRegions(1); got[0].Number() != 9 {
			t.Errorf("%s: the busiest region is %s", name, got)
		}
	}
}

// Released members take the position of a load for the region number. They must get sequential
// tables in the form that they know, and must skip all other tables.
func TestReleasedMembersReadOnlySequentialTables(t *testing.T) {
	loads := encodeFixedSize(load.Pack(load.Load{Write: 10}), load.Pack(load.Load{Write: 20}))
	for _, test := range []struct {
		numbers []uint32
		known   *peerpb.TableLoads
		format  uint32
	}{
		{[]uint32{0, 1}, &peerpb.TableLoads{TableIds: []uint64{7}, Regions: []uint32{2}, Loads: loads}, 1},
		{[]uint32{1, 0}, &peerpb.TableLoads{}, 2},
	} {
		l := &Loop{Store: NewStore(), windowSeconds: load.Window}
		recordNumbered(t, l, test.numbers...)
		sent := l.journal.records[0].GetTables()
		sent.SparseTables = nil
		if got := l.tables[7].encode(7).GetFormat(); got != test.format || !proto.Equal(sent, test.known) {
			t.Errorf("regions %d: a released member reads %v and format %d", test.numbers, sent, got)
		}
	}
}
