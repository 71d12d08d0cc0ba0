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
	// initialPollPeriod is how often a follower polls the leader for load records until it has
	// caught up.
	initialPollPeriod = time.Second
	// pollPeriod is how often a follower polls the leader for load records once it has caught up.
	pollPeriod = 10 * time.Second
	// maxResponseBytes is the soft size limit of a LoadsResponse.
	maxResponseBytes = 256 << 10
	// maxBytesPerSecond limits the bandwidth used to replicate load histories.
	maxBytesPerSecond = 10 << 20
	// catchUpTimeout limits how long a new metasrv leader fetches load history from its peers
	// before it starts recording. A million regions take about half this time.
	catchUpTimeout = time.Minute
)

// FetchLoadsFunc sends a LoadsRequest to another member and returns the response.
type FetchLoadsFunc func(context.Context, *peerpb.LoadsRequest) (*peerpb.LoadsResponse, error)

// Follow replicates the metasrv leader's load history until ctx is cancelled. It retries after any
// error, including from an older leader that lacks the RPC. It logs when it first catches up.
//
// The leader callback returns a function that queries the current leader, or nil if no other member
// leads.
func (s *Store) Follow(ctx context.Context, leader func() FetchLoadsFunc, log *slog.Logger) {
	follow := func() bool {
		ask := leader()
		return ask != nil && s.catchUp(ctx, withRateLimit(ask)) == nil
	}
	for !follow() {
		if !control.Pause(ctx, initialPollPeriod) {
			return
		}
	}
	log.Info("the history of loads is complete")
	for control.Pause(ctx, pollPeriod) {
		follow() // errors are retried at the next poll
	}
}

// CatchUp fetches missing records from other members. A new metasrv leader calls it before it
// records loads.
func (s *Store) CatchUp(ctx context.Context, others ...FetchLoadsFunc) {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	for _, ask := range others {
		_ = s.catchUp(ctx, withRateLimit(ask)) // on error, try the next member
	}
}

// withRateLimit wraps ask to sleep after each response, enforcing maxBytesPerSecond. It sleeps at
// least as long as the call took, to leave bandwidth for other traffic on a slow link.
func withRateLimit(ask FetchLoadsFunc) FetchLoadsFunc {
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

// catchUp fetches missing load records from a peer. If the peer has already compacted some of them,
// catchUp does a full sync, provided that the peer's history is longer. Otherwise it skips the gap.
func (s *Store) catchUp(ctx context.Context, ask FetchLoadsFunc) error {
	for {
		response, err := ask(ctx, &peerpb.LoadsRequest{After: s.latestRecord()})
		if err != nil {
			return err
		}
		if response.GetGap() {
			if s.hasShorterHistory(response.GetSince(), time.Now()) {
				if err := s.fullSync(ctx, ask, response); err != nil {
					return err
				}
				continue
			}
			s.markReplicationGap()
		}
		if len(response.GetRecords()) == 0 {
			return nil
		}
		before := s.latestRecord()
		for _, r := range response.GetRecords() {
			s.apply(r)
		}
		if s.latestRecord() == before {
			return errUnknownFormat
		}
	}
}

// markReplicationGap records that replication has skipped some load records.
func (s *Store) markReplicationGap() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hasGap = true
}

// hasShorterHistory reports whether the local history is at least one load.Window shorter than a
// peer's history, which starts at the Unix time since.
func (s *Store) hasShorterHistory(since int64, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return since != 0 && (s.since == 0 || now.Unix()-since >= s.until-s.since+load.Window)
}

// fullSyncProgress tracks a full sync of the load histories from another member, so that it can be
// resumed.
type fullSyncProgress struct {
	// lastKey identifies the last history received, and receivedAt is when it arrived.
	lastKey    *peerpb.LoadKey
	receivedAt time.Time
	// latestRecord is the highest record number included in all received histories. Incremental
	// replication resumes after it.
	latestRecord uint64
	// since is the start of the copied history, in Unix seconds.
	since int64
}

// resumeFullSync returns the progress of a recently interrupted full sync, or starts a new one.
// trigger is the response that revealed the gap. A sync may be resumed from a different member.
func (s *Store) resumeFullSync(trigger *peerpb.LoadsResponse, now time.Time) *fullSyncProgress {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.interruptedSync
	s.interruptedSync = nil
	if c == nil || now.Sub(c.receivedAt) > journalRetention*time.Second {
		return &fullSyncProgress{lastKey: &peerpb.LoadKey{}, receivedAt: now, latestRecord: trigger.GetLatest(), since: trigger.GetSince()}
	}
	c.latestRecord, c.since = min(c.latestRecord, trigger.GetLatest()), max(c.since, trigger.GetSince())
	return c
}

// fullSync copies all load histories from another member. Records written meanwhile are fetched
// afterwards. trigger is the response that revealed the gap. If ask fails, the next call resumes
// the sync.
func (s *Store) fullSync(ctx context.Context, ask FetchLoadsFunc, trigger *peerpb.LoadsResponse) error {
	c := s.resumeFullSync(trigger, time.Now())
	for {
		response, err := ask(ctx, &peerpb.LoadsRequest{CopyAfter: c.lastKey})
		if err != nil {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.interruptedSync = c
			return err
		}
		if len(response.GetHistories()) == 0 {
			break
		}
		for _, h := range response.GetHistories() {
			if compareKeys(h.GetKey(), c.lastKey) <= 0 {
				return errUnknownFormat // keys must ascend, or the sync could loop forever
			}
			c.lastKey, c.receivedAt = h.GetKey(), time.Now()
			if f := h.GetFormat(); f != denseFormat && f != sparseFormat {
				c.since = time.Now().Unix() // the copied history is incomplete
			} else if err := s.installHistory(h); err != nil {
				return err
			}
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.journal.latest > c.latestRecord {
		return errors.New("this member has become the metasrv leader")
	}
	s.journal = journal{latest: c.latestRecord, compacted: c.latestRecord}
	s.since, s.until, s.hasGap = c.since, time.Now().Unix(), false
	return nil
}

// compareKeys defines the order in which a full sync transfers histories: by kind, then by id.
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
