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
	// initialPollPeriod is how often a member polls until it has all records.
	initialPollPeriod = time.Second
	// pollPeriod is how often a member polls once it has caught up.
	pollPeriod = 10 * time.Second
	// maxResponseBytes is the size after which nothing more is added to a response.
	maxResponseBytes = 256 << 10
	// maxBytesPerSecond limits the rate at which a member fetches loads.
	maxBytesPerSecond = 10 << 20
	// catchUpTimeout limits how long a new metasrv leader waits before it records loads. Half of it
	// is enough for a million regions.
	catchUpTimeout = time.Minute
)

// Ask sends a request to another member.
type Ask func(context.Context, *peerpb.LoadsRequest) (*peerpb.LoadsResponse, error)

// Follow replicates the store of the metasrv leader until ctx ends. It retries after errors, also
// if the leader's release doesn't know the request. leader returns the Ask function for the current
// metasrv leader, or nil if no other member leads. Follow logs when it has caught up for the first
// time.
func (s *Store) Follow(ctx context.Context, leader func() Ask, log *slog.Logger) {
	follow := func() bool {
		ask := leader()
		return ask != nil && s.catchUp(ctx, rateLimited(ask)) == nil
	}
	for !follow() {
		if !control.Pause(ctx, initialPollPeriod) {
			return
		}
	}
	log.Info("the history of loads is complete")
	for control.Pause(ctx, pollPeriod) {
		follow() // after an error, the next attempt follows
	}
}

// CatchUp fetches missing records from other members. A new metasrv leader calls it before it
// records loads.
func (s *Store) CatchUp(ctx context.Context, others ...Ask) {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	for _, ask := range others {
		_ = s.catchUp(ctx, rateLimited(ask)) // the next member may have the records
	}
}

// rateLimited returns ask with a pause after each response. The pause is longer after a larger
// response, and at least as long as the exchange took. So a slow link has time for other messages.
func rateLimited(ask Ask) Ask {
	return func(ctx context.Context, request *peerpb.LoadsRequest) (*peerpb.LoadsResponse, error) {
		began := time.Now()
		response, err := ask(ctx, request)
		pause := max(time.Since(began), time.Duration(proto.Size(response))*time.Second/maxBytesPerSecond)
		if err == nil && !control.Pause(ctx, pause) {
			return nil, ctx.Err()
		}
		return response, err
	}
}

// catchUp fetches the records of another member that the store lacks. If that member has compacted
// some of them and has a longer history, catchUp first copies all histories.
func (s *Store) catchUp(ctx context.Context, ask Ask) error {
	for {
		response, err := ask(ctx, &peerpb.LoadsRequest{After: s.latest()})
		if err != nil {
			return err
		}
		if response.GetGap() {
			if s.hasShorterHistory(response.GetSince(), time.Now()) {
				if err := s.copyAll(ctx, ask, response); err != nil {
					return err
				}
				continue
			}
			s.markGap()
		}
		if len(response.GetRecords()) == 0 {
			return nil
		}
		before := s.latest()
		for _, r := range response.GetRecords() {
			s.apply(r)
		}
		if s.latest() == before {
			return errUnknownFormat
		}
	}
}

// markGap notes that some records are missing before the next one.
func (s *Store) markGap() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.skipped = true
}

// hasShorterHistory reports whether the store's history is at least one load.Window shorter than a
// history that begins at since.
func (s *Store) hasShorterHistory(since int64, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return since != 0 && (s.since == 0 || now.Unix()-since >= s.until-s.since+load.Window)
}

// copyProgress is the state of a copy of all histories.
type copyProgress struct {
	// last is the key of the last copied history, and at is the time at which it came.
	last *peerpb.LoadKey
	at   time.Time
	// latest is the number of the last record that all copied histories have.
	latest uint64
	// since is the start of the copied history, in Unix seconds.
	since int64
}

// resumeCopy returns the progress of an interrupted copy, or starts a new copy. begin is the
// response that triggered the copy. It may come from a different member than the interrupted copy.
func (s *Store) resumeCopy(begin *peerpb.LoadsResponse, now time.Time) *copyProgress {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.interruptedCopy
	s.interruptedCopy = nil
	if c == nil || now.Sub(c.at) > journalRetention*time.Second {
		return &copyProgress{last: &peerpb.LoadKey{}, at: now, latest: begin.GetLatest(), since: begin.GetSince()}
	}
	c.latest, c.since = min(c.latest, begin.GetLatest()), max(c.since, begin.GetSince())
	return c
}

// copyAll copies all histories of another member. Records that are written meanwhile are fetched
// afterwards. begin is the response that triggered the copy. If ask fails, the next call resumes
// the copy.
func (s *Store) copyAll(ctx context.Context, ask Ask, begin *peerpb.LoadsResponse) error {
	c := s.resumeCopy(begin, time.Now())
	for {
		response, err := ask(ctx, &peerpb.LoadsRequest{CopyAfter: c.last})
		if err != nil {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.interruptedCopy = c
			return err
		}
		if len(response.GetHistories()) == 0 {
			break
		}
		for _, h := range response.GetHistories() {
			if compareKeys(h.GetKey(), c.last) <= 0 {
				return errUnknownFormat // the copy might never end
			}
			c.last, c.at = h.GetKey(), time.Now()
			if f := h.GetFormat(); f != format && f != sparseFormat {
				c.since = time.Now().Unix() // the copied history is incomplete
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
	s.journal = journal{latest: c.latest, compacted: c.latest}
	s.since, s.until, s.skipped = c.since, time.Now().Unix(), false
	return nil
}

// compareKeys defines the order in which histories are copied.
func compareKeys(a, b *peerpb.LoadKey) int {
	return cmp.Or(cmp.Compare(a.GetKind(), b.GetKind()), cmp.Compare(a.GetId(), b.GetId()))
}

// Respond returns the response to another member's request for records or histories.
func (s *Store) Respond(request *peerpb.LoadsRequest) *peerpb.LoadsResponse {
	if after := request.GetCopyAfter(); after != nil {
		return &peerpb.LoadsResponse{Histories: s.historiesAfter(after)}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	response := &peerpb.LoadsResponse{Gap: request.GetAfter() < s.journal.compacted, Latest: s.journal.latest, Since: s.since}
	size := 0
	for _, r := range s.journal.records {
		if r.GetNumber() > request.GetAfter() && size < maxResponseBytes {
			size += proto.Size(r)
			response.Records = append(response.Records, r)
		}
	}
	return response
}
