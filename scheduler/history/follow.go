package history

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"time"

	"google.golang.org/protobuf/proto"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/load"
)

const (
	// firstPeriod is how often a member asks until it has all records.
	firstPeriod = time.Second
	// followPeriod is how often it asks for new records afterwards.
	followPeriod = 10 * time.Second
	// responseBytes is the size at which a response is complete.
	responseBytes = 256 << 10
	// pace limits what a member asks for, in bytes per second.
	pace = 10 << 20
	// catchUpLimit limits how long a new metasrv leader waits before it records loads. Half of it
	// is enough for a million regions.
	catchUpLimit = time.Minute
)

// Ask sends a request to another member.
type Ask func(context.Context, *peerpb.LoadsRequest) (*peerpb.LoadsResponse, error)

// Follow keeps the store as complete as the store of the metasrv leader, until ctx ends. If it
// can't ask the metasrv leader, it tries again later. It also does so if the metasrv leader runs a
// release that doesn't know the request. leader returns how to ask the member that is the metasrv
// leader now, or nil if no other member is. Follow logs when the store is complete for the first
// time.
func (s *Store) Follow(ctx context.Context, leader func() Ask, log *slog.Logger) {
	follow := func() bool {
		ask := leader()
		return ask != nil && s.catchUp(ctx, paced(ask)) == nil
	}
	for !follow() {
		if !control.Pause(ctx, firstPeriod) {
			return
		}
	}
	log.Info("the history of loads is complete")
	for control.Pause(ctx, followPeriod) {
		follow() // after an error, the next attempt follows
	}
}

// CatchUp gets what other members know and this one doesn't. A new metasrv leader calls it before
// it records loads.
func (s *Store) CatchUp(ctx context.Context, others ...Ask) {
	ctx, cancel := context.WithTimeout(ctx, catchUpLimit)
	defer cancel()
	for _, ask := range others {
		_ = s.catchUp(ctx, paced(ask)) // the others may know it
	}
}

// paced returns ask with a pause after each response. The pause is longer after a larger response,
// and at least as long as the exchange took. So a slow link has time for other messages.
func paced(ask Ask) Ask {
	return func(ctx context.Context, request *peerpb.LoadsRequest) (*peerpb.LoadsResponse, error) {
		began := time.Now()
		response, err := ask(ctx, request)
		pause := max(time.Since(began), time.Duration(proto.Size(response))*time.Second/pace)
		if err == nil && !control.Pause(ctx, pause) {
			return nil, ctx.Err()
		}
		return response, err
	}
}

// catchUp gets all records of another member that the store lacks. If the other member has
// forgotten some of them and knows a longer time, catchUp copies all histories first.
func (s *Store) catchUp(ctx context.Context, ask Ask) error {
	for {
		response, err := ask(ctx, &peerpb.LoadsRequest{After: s.latest()})
		if err != nil {
			return err
		}
		if response.GetGap() {
			if s.knowsLess(response.GetSince(), time.Now()) {
				if err := s.copyAll(ctx, ask, response); err != nil {
					return err
				}
				continue
			}
			s.skip()
		}
		if len(response.GetRecords()) == 0 {
			return nil
		}
		before := s.latest()
		for _, r := range response.GetRecords() {
			s.apply(r)
		}
		if s.latest() == before {
			return errForeign
		}
	}
}

// skip prepares the store for records that follow after missing ones.
func (s *Store) skip() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.skipped = true
}

// knowsLess reports whether a member that knows the loads since a time knows at least a load.Window
// more than the store.
func (s *Store) knowsLess(since int64, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return since != 0 && (s.since == 0 || now.Unix()-since >= s.until-s.since+load.Window)
}

// copying is the state of a copy of all histories.
type copying struct {
	// last is the key of the last copied history, and at is the time at which it came.
	last *peerpb.LoadKey
	at   time.Time
	// latest is the number of the last record that all copied histories have.
	latest uint64
	// since is the time from which on the copy knows loads, in Unix seconds.
	since int64
}

// resume returns the state of the unfinished copy, or of a new one. begin is the response before
// the copy. It may come from another member than the unfinished copy.
func (s *Store) resume(begin *peerpb.LoadsResponse, now time.Time) *copying {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.unfinished
	s.unfinished = nil
	if c == nil || now.Sub(c.at) > journalFor*time.Second {
		return &copying{last: &peerpb.LoadKey{}, at: now, latest: begin.GetLatest(), since: begin.GetSince()}
	}
	c.latest, c.since = min(c.latest, begin.GetLatest()), max(c.since, begin.GetSince())
	return c
}

// copyAll copies all histories of another member. Records that come meanwhile follow later. begin
// is the response before the copy. After an error of ask, the next copy goes on where this one
// ended.
func (s *Store) copyAll(ctx context.Context, ask Ask, begin *peerpb.LoadsResponse) error {
	c := s.resume(begin, time.Now())
	for {
		response, err := ask(ctx, &peerpb.LoadsRequest{CopyAfter: c.last})
		if err != nil {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.unfinished = c
			return err
		}
		if len(response.GetHistories()) == 0 {
			break
		}
		for _, h := range response.GetHistories() {
			if compareKeys(h.GetKey(), c.last) <= 0 {
				return errForeign // the copy might never end
			}
			c.last, c.at = h.GetKey(), time.Now()
			if f := h.GetFormat(); f != format && f != sparseFormat {
				c.since = time.Now().Unix() // so the copy has no past
			} else if err := s.install(h); err != nil {
				return err
			}
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.journal.latest > c.latest {
		return errors.New("this member has become the metasrv leader")
	}
	s.journal = journal{latest: c.latest, forgotten: c.latest}
	s.since, s.until, s.skipped = c.since, time.Now().Unix(), false
	return nil
}

// compareKeys compares the places of two histories in a copy.
func compareKeys(a, b *peerpb.LoadKey) int {
	return cmp.Or(cmp.Compare(a.GetKind(), b.GetKind()), cmp.Compare(a.GetId(), b.GetId()))
}

// Answer answers a request of a member that follows.
func (s *Store) Answer(request *peerpb.LoadsRequest) *peerpb.LoadsResponse {
	if after := request.GetCopyAfter(); after != nil {
		return &peerpb.LoadsResponse{Histories: s.historiesAfter(after)}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	response := &peerpb.LoadsResponse{Gap: request.GetAfter() < s.journal.forgotten, Latest: s.journal.latest, Since: s.since}
	size := 0
	for _, r := range s.journal.records {
		if r.GetNumber() > request.GetAfter() && size < responseBytes {
			size += proto.Size(r)
			response.Records = append(response.Records, r)
		}
	}
	return response
}
