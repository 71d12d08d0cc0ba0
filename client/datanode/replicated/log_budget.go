package replicated

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/internal/sharedlog"
	"github.com/metasrv/metasrv/internal/sleep"
)

const (
	// The default limit of the log is a share of the disk. It has a ceiling, because a start reads
	// the whole log.
	logLimitsPerDisk, maxDefaultLogLimit = 6, 8 << 30
	// The index of the log has 32 bytes for each record. So the log has at most one record for each
	// minRecordBytes of its limit, or minLogRecords.
	minRecordBytes, minLogRecords = 4 << 10, 2 << 20
	// minRoundPause separates the rounds of a log under pressure.
	minRoundPause = 10 * time.Millisecond
)

// minLogLimit catches a Config.MaxLogBytes in other units. Tests lower it.
var minLogLimit int64 = 1 << 20

// logBudget keeps the log of a node within its limit. One goroutine runs its rounds.
type logBudget struct {
	// maxBytes is the configured limit, and limit the one of the last round.
	maxBytes int64
	limit    atomic.Int64
	engine   engineSchedule
	// saves are the running checkpoints. saved gets a value when one has ended.
	saves     sync.WaitGroup
	saveSlots *semaphore.Weighted
	saved     chan struct{}
}

func newLogBudget(cfg Config, disk int64) *logBudget {
	return &logBudget{
		maxBytes:  cmp.Or(cfg.MaxLogBytes, min(max(maxDefaultLogLimit, 2*cfg.LogBytes), disk/logLimitsPerDisk)),
		engine:    engineSchedule{logBytes: cmp.Or(cfg.LogBytes, min(defaultLogBytes, disk/logsPerDisk))},
		saveSlots: semaphore.NewWeighted(checkpointWorkers),
		saved:     make(chan struct{}, 1),
	}
}

// checkLogSizes returns an error for a setting that can't be meant.
func (c *Config) checkLogSizes() error {
	switch {
	case c.LogBytes < 0:
		return metasrv.InvalidArgument("LogBytes", "is %d, but must not be negative", c.LogBytes)
	case c.MaxLogBytes != 0 && c.MaxLogBytes < minLogLimit:
		return metasrv.InvalidArgument("MaxLogBytes", "is %d bytes, but must be at least %d, or 0 for a share of the disk", c.MaxLogBytes, minLogLimit)
	}
	return nil
}

// awaitLogRound pauses until the next round is due, and reports whether the node still runs.
func (s *storage) awaitLogRound(ctx context.Context) bool {
	sleep.For(ctx, minRoundPause)
	select {
	case <-ctx.Done():
		s.budget.saves.Wait()
		return false
	case <-s.logs.Pressure():
	case <-s.budget.saved:
	case <-time.After(maintenanceInterval - minRoundPause):
	}
	return true
}

// shortenLog runs one round. It releases what nobody needs. Near the limit, it saves the states
// that free the most. At the limit, it also gives up the followers that need the most.
func (s *storage) shortenLog() error {
	replicas := s.intact()
	var retries []*replica
	for _, r := range replicas {
		r.releaseLog()
		if r.needsAnotherSave() {
			retries = append(retries, r)
		}
	}
	s.startSaves(retries, (*replica).releaseSaved)
	usage := s.logs.Usage()
	limit := s.updateLogLimit(usage)
	if s.engine != nil {
		s.shortenEngineLog(replicas, usage.Appended)
	}
	if used := usage.Files + usage.Pending; used > sharedlog.PressureBytes(limit) {
		live := usage.Live + usage.Pending
		kept := live - s.saveLargestLogs(replicas, live-limit/2, limit/32)
		if used > limit/16*15 && kept > limit/16*13 {
			s.giveUpLargestLogs(replicas, kept-limit/2)
		}
	}
	return s.compactLog()
}

// updateLogLimit sets and returns the limit. It is lower than the configured one if the log would
// take more than it leaves free, or its index too much memory. It is higher by the logs of damaged
// replicas, which can't be shortened.
func (s *storage) updateLogLimit(usage sharedlog.Usage) int64 {
	limit := s.budget.maxBytes
	if maxRecords := max(minLogRecords, limit/minRecordBytes); usage.Records > maxRecords/2 {
		limit = min(limit, usage.Live/usage.Records*maxRecords)
	}
	if disk := s.diskUsage(); disk.Total > 0 {
		limit = min(limit, (usage.Files-usage.Frozen+int64(disk.Free))/2)
	}
	if errors.Is(s.folder.LastDiskError(), datanode.ErrDiskFull) {
		limit = 0
	}
	limit = max(limit, min(s.budget.maxBytes, 8*s.segmentBytes)) + usage.Frozen + s.damagedLogBytes()
	s.budget.limit.Store(limit)
	s.logs.SetLimit(limit)
	return limit
}

func (s *storage) damagedLogBytes() (bytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.replicas {
		if r.ctx.Err() != nil {
			bytes += r.log.Bytes()
		}
	}
	return bytes
}

// logShare is the part of the node's log that some action would free of a replica.
type logShare struct {
	*replica
	bytes int64
}

// largestFirst returns the shares of replicas that are not empty, and their sum.
func largestFirst(replicas []*replica, bytesOf func(*replica) int64) (shares []logShare, sum int64) {
	for _, r := range replicas {
		if bytes := bytesOf(r); bytes > 0 {
			shares = append(shares, logShare{r, bytes})
			sum += bytes
		}
	}
	slices.SortFunc(shares, func(a, b logShare) int { return cmp.Compare(b.bytes, a.bytes) })
	return shares, sum
}

// firstShares returns the replicas of the first shares that together have bytes.
func firstShares(shares []logShare, bytes int64) (replicas []*replica) {
	for i := 0; i < len(shares) && bytes > 0; i++ {
		replicas = append(replicas, shares[i].replica)
		bytes -= shares[i].bytes
	}
	return replicas
}

// saveLargestLogs starts the checkpoints that free excess bytes, unless all would free less than
// minBytes. It returns what all would free.
func (s *storage) saveLargestLogs(replicas []*replica, excess, minBytes int64) int64 {
	shares, sum := largestFirst(replicas, (*replica).savableLogBytes)
	if sum < minBytes {
		return sum
	}
	// A state may be large, so it is not saved for a small part of what is needed.
	s.startSaves(firstShares(shares, min(excess, sum-minBytes/2)), (*replica).releaseSaved)
	return sum
}

// giveUpLargestLogs stops keeping excess bytes for others. So a few busy regions need snapshots,
// and the others don't. A log that a running copy needs goes last.
func (s *storage) giveUpLargestLogs(replicas []*replica, excess int64) {
	shares, _ := largestFirst(replicas, (*replica).keptLogBytes)
	var idle, copied []logShare
	for _, share := range shares {
		if share.isBeingCopied() {
			copied = append(copied, share)
		} else {
			idle = append(idle, share)
		}
	}
	s.startSaves(firstShares(slices.Concat(idle, copied), excess), (*replica).giveUpLog)
}

// startSaves saves states in the background, so that a hanging one delays no round. It then calls
// release for each. An Engine saves all with one Sync.
func (s *storage) startSaves(replicas []*replica, release func(*replica)) {
	replicas = slices.DeleteFunc(replicas, func(r *replica) bool { return r.retention.saving.Swap(true) })
	groupSize := 1
	if s.engine != nil {
		groupSize = max(1, len(replicas))
	}
	for group := range slices.Chunk(replicas, groupSize) {
		s.budget.saves.Go(func() {
			err := s.save(group)
			for _, r := range group {
				r.noteSave(err)
				release(r)
				r.retention.saving.Store(false)
			}
			select {
			case s.budget.saved <- struct{}{}:
			default:
			}
		})
	}
}

func (s *storage) save(group []*replica) error {
	_ = s.budget.saveSlots.Acquire(context.Background(), 1) // it fails only with its context
	defer s.budget.saveSlots.Release(1)
	var err error
	switch r := group[0]; {
	case s.engine != nil:
		err = s.checkpoint(group...)
	case r.hasUnsavedState() && !r.mayNeedPreviousBuild():
		err = r.backend.checkpoint()
	}
	if err != nil {
		_ = s.folder.ProbeDisk() // on a full disk, that frees the reserve
	}
	return err
}

// mayGrow reports whether a log that can't be shortened may get more entries. Together, such logs
// leave a quarter of the limit to the others.
func (s *storage) mayGrow(log *sharedlog.Log) bool {
	s.mu.Lock()
	replicas := int64(max(1, len(s.replicas)))
	s.mu.Unlock()
	limit := s.budget.limit.Load()
	return s.logs.LiveBytes() < limit/2 || log.Bytes() < limit/4/replicas
}
