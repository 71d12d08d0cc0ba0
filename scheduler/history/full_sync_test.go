package history

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/load"
)

// Members of other releases read these bytes. If they change, format must change too.
func TestFormat(t *testing.T) {
	n, b, regions := &nodeHistory{since: 60, lastWindowRecord: 9}, &busyRegionHistory{LastRecord: 8}, &tableHistory{since: 600, lastRecord: 7}
	regions.reindex(router.SequentialIndex(2))
	regions.histories[1] = &load.History{}
	l, peak := load.Load{Read: 2, Write: 8}, load.Load{Read: 4, Write: 16}
	for i := range int64(200) {
		n.addMinute(Interval{Start: i * minute, Mean: l, Peak: peak})
		b.addMinute(i*minute, loadCell{load.Pack(l), load.Pack(peak)})
		n.history.observe((i+1)*load.Window, l)
		addWindowLoad(regions.histories[1], &regions.samples[1], (i+1)*load.Window, l)
	}
	n.forecastPeak, regions.lastWindowEnd = load.Load{Read: 5, Write: 6}, 200*load.Window
	for _, test := range []struct {
		history *peerpb.LoadHistory
		want    string
	}{
		{n.encode(1), "1863 bytes, aecf30fd4c2bce781d119f156e72927afa079b47f14413ccdbc6ca2523063b92"},
		{b.encode(2), "1852 bytes, 3e9f88b23d10260912ae5407223879065ee7339bcb9730c0fe0f604b6f6c7807"},
		{regions.encode(3), "606 bytes, 6b2325f4c3cc1c53e69e18a67a494d3e0dbbf6106598b79d5c782a4c98290734"},
	} {
		content := test.history.GetContent()
		got := fmt.Sprintf("%d bytes, %x", len(content), sha256.Sum256(content))
		if got != test.want || test.history.GetFormat() != 1 {
			t.Errorf("%s has format %d with %s, want 1 with %s", test.history.GetKey(), test.history.GetFormat(), got, test.want)
		}
	}
}

// A member skips histories in the format of a later release, and then knows no load history.
func TestAnUnknownFormatIsSkipped(t *testing.T) {
	h := (&busyRegionHistory{LastRecord: 1}).encode(7)
	h.Format = 99
	s := NewStore()
	err := s.catchUp(t.Context(), func(_ context.Context, r *peerpb.LoadsRequest) (*peerpb.LoadsResponse, error) {
		if r.GetAfter() > 0 || r.GetCopyAfter().GetId() > 0 {
			return &peerpb.LoadsResponse{}, nil
		}
		return &peerpb.LoadsResponse{Gap: true, Latest: 5, Since: 1, Histories: []*peerpb.LoadHistory{h}}, nil
	})
	if err != nil || len(s.busyRegions) > 0 || s.latestRecord() != 5 || s.since < s.until-1 {
		t.Errorf("%d regions until record %d, known from %d to %d: %v", len(s.busyRegions), s.latestRecord(), s.since, s.until, err)
	}
}

// A copy over a link that often fails continues where it ended.
func TestACopyGoesOnAfterAnError(t *testing.T) {
	leader, s, asked := NewStore(), NewStore(), 0
	for id := range metasrv.TableID(10) {
		regions := &tableHistory{since: 600, lastRecord: 5, lastWindowEnd: 600}
		regions.reindex(router.SequentialIndex(1000))
		leader.tables[id+1] = regions
	}
	leader.journal, leader.since = journal{latest: 5, compacted: 5}, 600
	ask := func(_ context.Context, r *peerpb.LoadsRequest) (*peerpb.LoadsResponse, error) {
		if asked++; asked%4 == 0 {
			return nil, errors.New("the link is slow")
		}
		return leader.Respond(r), nil
	}
	for range 10 {
		if s.catchUp(t.Context(), ask) == nil {
			break
		}
	}
	if len(s.tables) != 10 || s.latestRecord() != 5 || s.since != 600 {
		t.Errorf("%d tables until record %d since %d are copied", len(s.tables), s.latestRecord(), s.since)
	}
}

// A member leaves half of the time on a slow link to others.
func TestASlowLinkIsNotFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		_, _ = withRateLimit(func(context.Context, *peerpb.LoadsRequest) (*peerpb.LoadsResponse, error) {
			time.Sleep(time.Second)
			return &peerpb.LoadsResponse{}, nil
		})(t.Context(), nil)
		if took := time.Since(began); took != 2*time.Second {
			t.Errorf("an exchange of a second ends after %s", took)
		}
	})
}
