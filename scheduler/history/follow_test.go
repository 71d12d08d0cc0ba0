package history

import (
	"context"
	"errors"
	"log/slog"
	"reflect"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/scheduler/internal/clustertest"
	"github.com/metasrv/metasrv/scheduler/load"
)

// link connects a follower with a metasrv leader.
type link struct {
	mu     sync.Mutex // guards the fields below
	leader *Store
	cut    bool
	asked  int
	bytes  int
}

func (l *link) ask(_ context.Context, request *peerpb.LoadsRequest) (*peerpb.LoadsResponse, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.cut {
		return nil, errors.New("the link is cut")
	}
	response := l.leader.Respond(proto.CloneOf(request))
	l.asked++
	l.bytes += proto.Size(response)
	return proto.CloneOf(response), nil
}

// setCut cuts the link or restores it.
func (l *link) setCut(cut bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cut = cut
}

// connect connects the link with another metasrv leader.
func (l *link) connect(leader *Store) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.leader, l.cut = leader, false
}

// sent returns the number of bytes of all responses.
func (l *link) sent() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.bytes
}

// leads returns how to ask the metasrv leader.
func (l *link) leads() FetchLoadsFunc { return l.ask }

// settle waits until followers have the last minute.
func settle() {
	now := time.Now()
	time.Sleep(now.Truncate(time.Minute).Add(90 * time.Second).Sub(now))
	synctest.Wait()
}

// sameLoads lets followers get the last minute, and then calls compareLoads.
func sameLoads(t *testing.T, when string, got, want *Store) {
	t.Helper()
	settle()
	compareLoads(t, when, got, want)
}

// compareLoads fails the test if two stores have different histories.
func compareLoads(t *testing.T, when string, got, want *Store) {
	t.Helper()
	got.mu.Lock()
	defer got.mu.Unlock()
	want.mu.Lock()
	defer want.mu.Unlock()
	if len(want.nodes) == 0 || len(want.tables) == 0 || len(want.busyRegions) == 0 {
		t.Fatalf("%s, the metasrv leader knows %d nodes, %d tables and %d busy regions", when, len(want.nodes), len(want.tables), len(want.busyRegions))
	}
	for id, n := range want.nodes {
		if !reflect.DeepEqual(got.nodes[id], n) {
			t.Errorf("%s, node %d is %+v, want %+v", when, id, got.nodes[id], n)
		}
	}
	for id, table := range want.tables {
		if !reflect.DeepEqual(got.tables[id], table) {
			t.Errorf("%s, table %d is %+v, want %+v", when, id, got.tables[id], table)
		}
	}
	if !reflect.DeepEqual(got.busyRegions, want.busyRegions) {
		t.Errorf("%s, the busiest regions differ", when)
	}
	if len(got.nodes) != len(want.nodes) || len(got.tables) != len(want.tables) || got.lastWindowEnd != want.lastWindowEnd || got.since != want.since {
		t.Errorf("%s, the store has %d nodes, %d tables, until %d since %d, want %d, %d, %d, %d", when,
			len(got.nodes), len(got.tables), got.lastWindowEnd, got.since, len(want.nodes), len(want.tables), want.lastWindowEnd, want.since)
	}
}

// Each member has the same histories as the metasrv leader, whenever it began to follow, and also
// after a cut link.
func TestFollowersHaveTheSameHistories(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, func(at time.Time) load.Load { return load.Load{Write: float32(at.Unix() % 1000), Read: 3} })
		c.CreateTable("t", 5, 1, 2)
		early, late := &link{leader: c.loop.Store}, &link{leader: c.loop.Store}
		first, second := NewStore(), NewStore()
		go first.Follow(t.Context(), early.leads, slog.New(slog.DiscardHandler))
		c.pass(61 * time.Minute)
		go second.Follow(t.Context(), late.leads, slog.New(slog.DiscardHandler))
		c.CreateTable("u", 3, 2, 1)
		c.pass(15 * time.Minute)
		sameLoads(t, "from the beginning", first, c.loop.Store)
		sameLoads(t, "after a copy", second, c.loop.Store)

		early.setCut(true)
		late.setCut(true)
		c.pass(20 * time.Minute)
		early.setCut(false)
		asked := early.sent()
		c.pass(time.Minute)
		sameLoads(t, "after a short cut", first, c.loop.Store)
		if copied := len(second.tables[metasrv.FirstTableID].histories) * load.EncodedBytes; early.sent()-asked > 10*copied {
			t.Errorf("after a short cut, %d bytes were sent", early.sent()-asked)
		}
		c.pass(40 * time.Minute)
		late.setCut(false)
		c.pass(time.Minute)
		sameLoads(t, "after a long cut", second, c.loop.Store)
	})
}

// The next metasrv leader continues with the load history. Other members follow it without a copy.
func TestTheNextLeaderGoesOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, steady)
		id := c.CreateTable("t", 2, 1, 2)
		l := link{leader: c.loop.Store}
		next, other := NewStore(), NewStore()
		go next.Follow(t.Context(), l.leads, slog.New(slog.DiscardHandler))
		go other.Follow(t.Context(), l.leads, slog.New(slog.DiscardHandler))
		c.pass(70 * time.Minute)
		since := next.Table(id, time.Now()).Since
		l.setCut(true)
		synctest.Wait()

		c.succeed(t, next)
		l.connect(next)
		c.pass(25 * time.Minute)
		if r := c.loop.Table(id, time.Now()); r.Since != since || !near(r.Present, load.Load{Write: 20, Read: 80}, 0.1) || len(r.Samples) != 1 {
			t.Errorf("the next metasrv leader knows %+v, want a load since %d", r, since)
		}
		if r := c.loop.Region(clustertest.RegionID(id, 1), time.Now()); len(r.Minutes) < 55 {
			t.Errorf("%d minutes of a region are known", len(r.Minutes))
		}
		sameLoads(t, "after a change of the metasrv leader", other, next)
	})
}

// A member that restarts and leads at once gets the load history from the others.
func TestARestartedLeaderAsksTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, steady)
		c.CreateTable("t", 2, 1, 2)
		l := link{leader: c.loop.Store}
		follower := NewStore()
		go follower.Follow(t.Context(), l.leads, slog.New(slog.DiscardHandler))
		for range 2 { // the second time, the others have forgotten the first records
			c.pass(25 * time.Minute)
			settle()
			restarted := NewStore()
			restarted.CatchUp(t.Context(), (&link{cut: true}).ask, (&link{leader: NewStore()}).ask, (&link{leader: follower}).ask)
			compareLoads(t, "after a restart", restarted, follower)
		}
	})
}

// A member keeps what it knows if the new metasrv leader has just begun.
func TestALongerHistoryIsKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, steady)
		id := c.CreateTable("t", 1, 1, 2)
		l := link{leader: c.loop.Store}
		follower := NewStore()
		go follower.Follow(t.Context(), l.leads, slog.New(slog.DiscardHandler))
		c.pass(3 * time.Hour)
		since := follower.Table(id, time.Now()).Since
		l.setCut(true)
		synctest.Wait()
		c.succeed(t, NewStore())
		c.pass(time.Hour) // the new metasrv leader has forgotten its first records
		l.connect(c.loop.Store)
		c.pass(time.Minute)
		settle()
		if r := follower.Table(id, time.Now()); r.Since != since || follower.latestRecord() != c.loop.latestRecord() {
			t.Errorf("the load is known since %d and record %d, want %d and %d", r.Since, follower.latestRecord(), since, c.loop.latestRecord())
		}
	})
}

// A response of another release must not harm a member.
func TestForeignRecords(t *testing.T) {
	s := NewStore()
	for i, part := range []*peerpb.LoadRecord{
		{Part: &peerpb.LoadRecord_Minute{Minute: &peerpb.MinuteLoads{NodeIds: []uint64{1, 2}, NodeLoads: []float32{1, 2, 3, 4, 5}, RegionIds: []uint64{7}, RegionLoads: []byte{1}}}},
		{Part: &peerpb.LoadRecord_Tables{Tables: &peerpb.TableLoads{TableIds: []uint64{1, 2}, Regions: []uint32{1 << 31, 1}, Loads: make([]byte, 8)}}},
		{Part: &peerpb.LoadRecord_Tables{Tables: &peerpb.TableLoads{TableIds: []uint64{1, 2}, Regions: []uint32{1}, Loads: make([]byte, 8)}}},
		{},
	} {
		part.Number, part.End = uint64(i+1), int64(i+1)*load.Window
		s.apply(part)
	}
	if got := len(s.nodes) + len(s.tables) + len(s.busyRegions); got != 2 || s.latestRecord() != 4 {
		t.Errorf("%d histories until record %d, want 2 until 4", got, s.latestRecord())
	}
	for kind := range peerpb.LoadKind_name {
		h := &peerpb.LoadHistory{Key: &peerpb.LoadKey{Kind: peerpb.LoadKind(kind), Id: 9}, Number: 1 << 40, Content: []byte("foreign")}
		_ = s.installHistory(h)
	}
	if _, has := s.tables[9]; has || len(s.busyRegions) > 0 {
		t.Error("a foreign history was installed")
	}
}

// A restarted member copies the load history at once, and tries again each second if it can't.
func TestTheFirstCopyIsQuick(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, steady)
		c.CreateTable("t", 2, 1, 2)
		c.pass(50 * time.Minute)
		var log strings.Builder
		l, restarted := link{leader: c.loop.Store, cut: true}, NewStore()
		go restarted.Follow(t.Context(), l.leads, slog.New(slog.NewTextHandler(&log, nil)))
		time.Sleep(2500 * time.Millisecond)
		synctest.Wait()
		if log.Len() > 0 {
			t.Errorf("before a copy, the member logs %s", log.String())
		}
		l.setCut(false)
		time.Sleep(time.Second)
		synctest.Wait()
		compareLoads(t, "a second after the link works", restarted, c.loop.Store)
		if strings.Count(log.String(), "the history of loads is complete") != 1 {
			t.Errorf("after the copy, the member logs %s", log.String())
		}
	})
}

// Records of a metasrv leader whose clock was ahead don't stay.
func TestTheJournalIsLimited(t *testing.T) {
	s, number := NewStore(), uint64(0)
	record := func(from, minutes int64) {
		for i := range minutes {
			number++
			s.apply(&peerpb.LoadRecord{Number: number, End: from + i*minute})
		}
	}
	const now = 1000 * hour
	record(now, 10)
	record(now+30*24*hour, 10)
	record(now+10*minute, 60)
	if got := len(s.journal.records); got > journalRetention/minute+1 || s.journal.compacted != number-uint64(got) {
		t.Errorf("%d of %d records are kept, and the others until %d are forgotten", got, number, s.journal.compacted)
	}
}

// A member that lacks one record doesn't copy all histories, and loses none for it.
func TestOneMissingRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, steady)
		c.CreateTable("t", 2, 1, 2)
		l, s := link{leader: c.loop.Store}, NewStore()
		c.pass(time.Hour)
		now := time.Now()
		c.pass(now.Truncate(10 * time.Minute).Add(19*time.Minute + 30*time.Second).Sub(now))
		if err := s.catchUp(t.Context(), l.ask); err != nil {
			t.Fatal(err)
		}
		c.pass(time.Minute)
		c.end()
		synctest.Wait()
		journal := &c.loop.journal
		for i, r := range journal.records {
			if r.GetNumber() > s.latestRecord() && r.GetTables() != nil {
				journal.compacted, journal.records = r.GetNumber(), journal.records[i+1:]
				break
			}
		}
		l.asked = 0
		if err := s.catchUp(t.Context(), l.ask); err != nil || l.asked != 2 {
			t.Errorf("the member has asked %d times: %v", l.asked, err)
		}
		if len(s.tables) != 1 || s.latestRecord() != c.loop.latestRecord() {
			t.Errorf("%d tables are known until record %d, want 1 until %d", len(s.tables), s.latestRecord(), c.loop.latestRecord())
		}
	})
}

// If the metasrv leader changes during a copy, the member continues with the same other member.
func TestTheLeaderChangesDuringACopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, steady)
		c.CreateTable("t", 2, 1, 2)
		c.pass(50 * time.Minute)
		leader := link{leader: c.loop.Store}
		next, s := link{leader: NewStore()}, NewStore()
		go s.Follow(t.Context(), func() FetchLoadsFunc {
			if leader.asked > 0 {
				return next.ask
			}
			return leader.ask
		}, slog.New(slog.DiscardHandler))
		time.Sleep(500 * time.Millisecond)
		synctest.Wait()
		compareLoads(t, "after the copy", s, c.loop.Store)
	})
}

// Impossible times and repeated keys end the exchange, and not the process.
func TestMalformedResponses(t *testing.T) {
	minuteOf := func(end int64) *peerpb.LoadRecord {
		return &peerpb.LoadRecord{Number: 1, End: end, Part: &peerpb.LoadRecord_Minute{Minute: &peerpb.MinuteLoads{RegionIds: []uint64{7}, RegionLoads: make([]byte, 2*packedLoadBytes)}}}
	}
	for name, response := range map[string]*peerpb.LoadsResponse{
		"the end is 0":         {Records: []*peerpb.LoadRecord{minuteOf(0)}},
		"the end is negative":  {Records: []*peerpb.LoadRecord{minuteOf(-1000 * hour)}},
		"the key is repeated":  {Gap: true, Since: 1, Histories: []*peerpb.LoadHistory{(&busyRegionHistory{}).encode(7)}},
		"a minute is negative": {Gap: true, Since: 1, Histories: []*peerpb.LoadHistory{(&busyRegionHistory{LastMinute: -1000 * hour}).encode(7)}},
	} {
		s, asked := NewStore(), 0
		err := s.catchUp(t.Context(), func(context.Context, *peerpb.LoadsRequest) (*peerpb.LoadsResponse, error) {
			if asked++; asked > 10 {
				return nil, nil // an empty response
			}
			return response, nil
		})
		if !errors.Is(err, errUnknownFormat) || asked > 3 {
			t.Errorf("%s: the member asks %d times: %v", name, asked, err)
		}
		s.apply(minuteOf(hour)) // must not panic
	}
}
