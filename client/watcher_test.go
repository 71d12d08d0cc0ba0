package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// scriptedStream returns its elements one after the other. The last one is an error.
type scriptedStream []any

func (s *scriptedStream) Recv() (*metasrvpb.WatchResponse, error) {
	next := (*s)[0]
	*s = (*s)[1:]
	if err, ok := next.(error); ok {
		return nil, err
	}
	return next.(*metasrvpb.WatchResponse), nil
}

func watchResponse(revision uint64, keys ...string) *metasrvpb.WatchResponse {
	m := &metasrvpb.WatchResponse{Revision: revision}
	for _, key := range keys {
		m.Events = append(m.Events, &metasrvpb.WatchEvent{Kv: &metasrvpb.KeyValue{Key: []byte(key)}})
	}
	return m
}

func shortUpdate(u Update[*metasrvpb.WatchEvent]) string {
	var keys []string
	for _, e := range u.Events {
		keys = append(keys, string(e.GetKv().GetKey()))
	}
	s := fmt.Sprintf("%s@%d", strings.Join(keys, ","), u.Revision)
	if u.Begins {
		s = "begins " + s
	}
	if !u.Complete {
		s += " …"
	}
	return s
}

var errLost = status.Error(codes.Unavailable, "lost")

func TestWatcherGoesOnWhereItWas(t *testing.T) {
	compacted := statusOf(metasrv.ErrCompacted.With("gone"))
	tests := []struct {
		name    string
		start   uint64
		begins  bool
		streams []scriptedStream
		opened  []watchPosition
		want    []string
	}{
		{
			"from the present on", 0, true,
			[]scriptedStream{{watchResponse(0, "a", "b"), watchResponse(7, "c"), watchResponse(9, "d"), watchResponse(12), errLost}, {watchResponse(13, "e")}},
			[]watchPosition{{isInitial: true}, {startRevision: 13, minRevision: 12}},
			[]string{"begins a,b@0 …", "c@7", "d@9", "@12", "e@13"},
		},
		{
			"lost while it begins", 0, true,
			[]scriptedStream{{watchResponse(0, "a"), errLost}, {watchResponse(0, "a"), watchResponse(7, "b")}},
			[]watchPosition{{isInitial: true}, {isInitial: true}},
			[]string{"begins a@0 …", "begins a@0 …", "b@7"},
		},
		{
			"a revision in parts is told whole, and once", 5, false,
			[]scriptedStream{{watchResponse(5, "a"), watchResponse(0, "b"), errLost}, {watchResponse(0, "b"), watchResponse(0, "c"), watchResponse(6, "d")}},
			[]watchPosition{{startRevision: 5, isInitial: true}, {startRevision: 6, minRevision: 5}},
			[]string{"a@5", "b,c,d@6"},
		},
		{
			"too late", 5, false,
			[]scriptedStream{{watchResponse(5, "a"), errLost}, {compacted}, {watchResponse(0, "x"), watchResponse(20, "y"), errLost}, {watchResponse(21, "z")}},
			[]watchPosition{{startRevision: 5, isInitial: true}, {startRevision: 6, minRevision: 5}, {minRevision: 5}, {startRevision: 21, minRevision: 20}},
			[]string{"a@5", "begins x@5 …", "y@20", "z@21"},
		},
		{
			"changes only", 0, false,
			[]scriptedStream{{watchResponse(7), errLost}, {watchResponse(8, "a")}},
			[]watchPosition{{isInitial: true}, {startRevision: 8, minRevision: 7}},
			[]string{"@7", "a@8"},
		},
		{
			"nothing was ever changed", 0, true,
			[]scriptedStream{{watchResponse(0), errLost}, {watchResponse(1, "a")}},
			[]watchPosition{{isInitial: true}, {startRevision: 1}},
			[]string{"begins @0", "a@1"},
		},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var opened []watchPosition
				var got []string
				enough := errors.New("enough")
				err := resumingWatch[*metasrvpb.WatchEvent, *metasrvpb.WatchResponse]{
					startsWithSnapshot: tt.begins,
					open: func(_ context.Context, p watchPosition) (streamReceiver[*metasrvpb.WatchResponse], error) {
						opened = append(opened, p)
						return &tt.streams[len(opened)-1], nil
					},
					handle: func(u Update[*metasrvpb.WatchEvent]) error {
						if got = append(got, shortUpdate(u)); len(got) == len(tt.want) {
							return enough
						}
						return nil
					},
				}.run(t.Context(), tt.start, &Client{cfg: Config{}.withDefaults()})
				if !errors.Is(err, enough) {
					t.Errorf("ended with %v", err)
				}
				if !slices.Equal(got, tt.want) || !slices.Equal(opened, tt.opened) {
					t.Errorf("told %q, want %q\nopened at %+v, want %+v", got, tt.want, opened, tt.opened)
				}
			})
		})
	}
}

func TestWatcherEndsWhereItIsRefused(t *testing.T) {
	refused := status.Error(codes.InvalidArgument, "key: is empty")
	err := resumingWatch[*metasrvpb.WatchEvent, *metasrvpb.WatchResponse]{
		open: func(context.Context, watchPosition) (streamReceiver[*metasrvpb.WatchResponse], error) {
			return nil, refused
		},
	}.run(t.Context(), 1, &Client{cfg: Config{}.withDefaults()})
	if !errors.Is(err, refused) {
		t.Errorf("ended with %v", err)
	}
}

func TestRunFollowsANodeToItsNewAddress(t *testing.T) {
	runInBubble(t, func(t *testing.T, r running) {
		r.script.put(routeOf("cpu", 1024, 1))
		before := mustGet(t, r.RouteCache, "cpu")
		leader := before.Regions[0].Leader
		r.sends(&metasrvpb.WatchRoutesResponse{Revision: before.Revision + 1, Events: []*metasrvpb.RouteEvent{{
			Revision: before.Revision + 1,
			Change:   &metasrvpb.RouteEvent_Moved{Moved: &metasrvpb.Peer{Id: uint64(leader.NodeID), Addr: "10.9.9.9:1"}},
		}}})
		after := mustGet(t, r.RouteCache, "cpu")
		if got := after.Regions[0].Leader.Addr; got != "10.9.9.9:1" || r.fetchesOf() != 1 {
			t.Errorf("the leader is at %s after %d fetches", got, r.fetchesOf())
		}
		if before.Regions[0].Leader != leader {
			t.Error("a route that was given out has changed")
		}
	})
}
