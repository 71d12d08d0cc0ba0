package replicated

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/internal/sharedlog"
	"github.com/metasrv/metasrv/internal/bytesize"
	"github.com/metasrv/metasrv/internal/sleep"
)

const (
	// The default limit of the log is a share of the disk. It has a ceiling, because a start reads
	// the whole log.
	logLimitsPerDisk, maxDefaultLogLimit = 6, 8 << 30
	// On a full disk, the limit falls to lowestLogLimit.
	lowestLogLimit = 4 << 20
	// yieldTime is how long the limit stays low for a copy that has found no room.
	yieldTime = 10 * time.Second
	// The index of the log has 32 bytes for each record. So the log has at most one record for each
	// minRecordBytes of its limit, or minLogRecords.
	minRecordBytes, minLogRecords = 4 << 10, 2 << 20
	// stuckPatience is how long stuck replicas may leave others no room within MaxLogBytes.
	stuckPatience = 30 * time.Second
	// minRoundPause separates the rounds of a log under pressure.
	minRoundPause = 10 * time.Millisecond
)

// minLogLimit catches a Config.MaxLogBytes in other units. Tests lower it.
var minLogLimit int64 = 1 << 20

// logBudget keeps the log of a node within its limit. One goroutine runs its rounds.
type logBudget struct {
	// maxBytes is the configured limit, and limit the one of the last round. The files may have
	// exempt bytes on top of it.
	maxBytes      int64
	limit, exempt atomic.Int64
	// yielded is a lower limit that makes room for a copy, or nil.
	yielded atomic.Pointer[yieldedLimit]
	// stuckBytes is the sum of stuckLogBytes. It has last left room for the others at roomyAt.
	stuckBytes atomic.Int64
	roomyAt    time.Time
	// whyFull is nil unless appends have recently found no room.
	whyFull atomic.Pointer[string]
	engine  engineSchedule
	// saves are the running checkpoints. saved gets a value when one has ended.
	saves                   sync.WaitGroup
	saveSlots, hangingSaves *semaphore.Weighted
	saved                   chan struct{}
}

type yieldedLimit struct {
	bytes int64
	until time.Time
}

func newLogBudget(cfg Config, disk int64) *logBudget {
	return &logBudget{
		maxBytes:     cmp.Or(cfg.MaxLogBytes, min(max(maxDefaultLogLimit, 2*cfg.LogBytes), disk/logLimitsPerDisk)),
		engine:       engineSchedule{logBytes: cmp.Or(cfg.LogBytes, min(defaultLogBytes, disk/logsPerDisk))},
		saveSlots:    semaphore.NewWeighted(checkpointWorkers),
		hangingSaves: semaphore.NewWeighted(maxHangingSaves),
		saved:        make(chan struct{}, 1),
	}
}

// RegisterLogFlags defines the flag -max-log-bytes, which sets c.MaxLogBytes.
func (c *Config) RegisterLogFlags(flags *flag.FlagSet) {
	const usage = "`size` of the log that is kept for absent followers, from 1MiB (default a sixth of the disk, up to 8GiB)"
	flags.Func("max-log-bytes", usage, func(text string) error {
		var size bytesize.Flag
		if err := size.Set(text); err != nil {
			return err
		}
		if size != 0 && int64(size) < minLogLimit {
			return fmt.Errorf("is %d bytes, but must be at least 1MiB, or 0 for a share of the disk", size)
		}
		c.MaxLogBytes = int64(size)
		return nil
	})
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

// shortenLog runs one round. It releases what nobody needs. If half of the limit is left unsaved,
// or the limit is near, it saves the states that free the most. At the limit, it also gives up the
// followers that need the most.
func (s *storage) shortenLog() error {
	replicas := s.intact()
	var retries []*replica
	var stuck, intactBytes int64
	for _, r := range replicas {
		r.watchTurn()
		r.releaseLog()
		stuck += r.stuckLogBytes()
		intactBytes += r.log.FileBytes()
		if r.needsAnotherSave() {
			retries = append(retries, r)
		}
	}
	s.budget.stuckBytes.Store(stuck)
	s.startSaves(retries, (*replica).releaseSaved)
	usage := s.logs.Usage()
	limit, counted := s.updateLogLimit(usage, intactBytes)
	usage.Files -= s.budget.exempt.Load()
	usage.Live = min(usage.Live, counted)
	if s.engine != nil {
		s.shortenEngineLog(replicas, usage.Appended)
	}
	if usage.Files+usage.Pending > limit/2 {
		s.makeRoom(replicas, usage, limit)
	}
	s.explainRefusals(replicas, usage, limit)
	return s.compactLog()
}

func (s *storage) makeRoom(replicas []*replica, usage sharedlog.Usage, limit int64) {
	used := usage.Files + usage.Pending
	live := usage.Live + usage.Pending
	shares, savable := largestFirst(replicas, (*replica).savableLogBytes)
	// A state may be large, so it is not saved for a few bytes.
	minBytes := limit / 32
	switch {
	case used > sharedlog.PressureBytes(limit) && savable >= minBytes:
		s.startSaves(firstShares(shares, min(live-limit/4, savable-minBytes/2)), (*replica).releaseSaved)
	case savable > limit/2:
		s.startSaves(firstShares(shares, savable-limit/4), (*replica).releaseSaved)
	}
	// Compaction leaves up to an eighth of a segment unused, so it can't make room beside more.
	if kept := live - savable; used > sharedlog.FullBytes(limit) && kept > limit/32*25 {
		s.giveUpLargestLogs(replicas, kept, limit)
	}
}

// explainRefusals sets the reason why appends have recently found no room.
func (s *storage) explainRefusals(replicas []*replica, usage sharedlog.Usage, limit int64) {
	if time.Since(usage.RefusedAt) >= 2*sharedlog.RoomTimeout {
		s.budget.whyFull.Store(nil)
		return
	}
	why := fmt.Sprintf("its limit is %d MiB", limit>>20)
	if limit < s.budget.maxBytes {
		why += fmt.Sprintf(", with %d MiB free on the disk", s.diskUsage().Free>>20)
	}
	if shares, _ := largestFirst(replicas, func(r *replica) int64 { return r.log.Bytes() }); len(shares) > 0 {
		why += fmt.Sprintf(", of which region %s has %d MiB", shares[0].info.Region, shares[0].bytes>>20)
		busy := slices.IndexFunc(shares, func(share logShare) bool { return share.saves.busy.Load() })
		if cause := shares[0].whyStuck(); cause != nil {
			why += fmt.Sprintf(" that it can't free: %.200s", strings.ToValidUTF8(cause.Error(), "?"))
		} else if busy >= 0 { // other checkpoints may wait for its slot
			why += fmt.Sprintf("; in region %s, %v", shares[busy].info.Region, errStateIsBusy)
		}
	}
	s.budget.whyFull.Store(&why)
}

// updateLogLimit sets and returns the limit. It is lower than the configured one if the log would
// take more than it leaves free, or its index too much memory. The logs of damaged replicas can't
// be shortened, so they are exempt, and so is a part of the stuck ones. counted is the size of the
// other records. intactBytes is the sum of FileBytes for the intact replicas.
func (s *storage) updateLogLimit(usage sharedlog.Usage, intactBytes int64) (limit, counted int64) {
	exempt := min(usage.Unclaimed+s.damagedLogBytes(), usage.Files)
	limit = s.budget.maxBytes
	if maxRecords := max(minLogRecords, limit/minRecordBytes); usage.Records > maxRecords/2 {
		limit = min(limit, usage.Live/usage.Records*maxRecords)
	}
	if disk := s.diskUsage(); disk.Total > 0 {
		limit = min(limit, (usage.Files-exempt+int64(disk.Free))/2)
	}
	if y := s.budget.yielded.Load(); y != nil && time.Now().Before(y.until) {
		limit = min(limit, y.bytes)
	}
	if errors.Is(s.folder.LastDiskError(), datanode.ErrDiskFull) {
		limit = 0
	}
	limit = max(limit, min(s.budget.maxBytes/4, lowestLogLimit))
	exemptStuck := s.budget.exemptStuckBytes(limit)
	counted = (intactBytes - exemptStuck) / 8 * 7
	exempt = min(exempt+exemptStuck, max(0, usage.Files-counted)) // FileBytes is an upper bound
	s.budget.limit.Store(limit)
	s.budget.exempt.Store(exempt)
	s.logs.SetLimit(limit, exempt)
	return limit, counted
}

// exemptStuckBytes returns what stuck replicas have beyond three quarters of limit. They may have
// got it under a higher limit, and the others need the last quarter.
func (b *logBudget) exemptStuckBytes(limit int64) int64 {
	excess := max(0, b.stuckBytes.Load()-limit/4*3)
	if excess <= b.maxBytes-limit {
		b.roomyAt = time.Now()
	}
	if time.Since(b.roomyAt) < stuckPatience { // a slow checkpoint doesn't exceed MaxLogBytes
		return min(excess, b.maxBytes-limit)
	}
	return excess
}

// yieldLog shortens the log by missing bytes, and reports whether it can free that many.
func (s *storage) yieldLog(missing int64) bool {
	usage := s.logs.Usage()
	left := usage.Live - usage.Unclaimed - s.damagedLogBytes() - missing
	if s.budget.stuckBytes.Load() >= stuckShare(left) {
		return false
	}
	s.budget.yielded.Store(&yieldedLimit{left, time.Now().Add(yieldTime)})
	return true
}

func (s *storage) damagedLogBytes() (bytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.replicas {
		if r.ctx.Err() != nil {
			bytes += r.log.FileBytes()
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

// giveUpLargestLogs shortens the largest logs, of kept bytes in all. So a few busy regions need
// snapshots, and the others don't. A log that a running copy needs goes last.
func (s *storage) giveUpLargestLogs(replicas []*replica, kept, limit int64) {
	shares, _ := largestFirst(replicas, (*replica).keptLogBytes)
	var idle, copied []logShare
	for _, share := range shares {
		if share.isBeingCopied() {
			copied = append(copied, share)
		} else {
			idle = append(idle, share)
		}
	}
	var unsaved []*replica
	eighths := uint64(max(1, 8*(kept-limit)/kept)) // more than one only if the limit has fallen
	for _, r := range firstShares(slices.Concat(idle, copied), kept-limit/2) {
		r.giveUpOldestNeed(eighths)
		unwanted := r.savableLogBytes()
		r.releaseSaved()
		if r.savableLogBytes() > unwanted/2 { // otherwise the last checkpoint has freed enough
			unsaved = append(unsaved, r)
		}
	}
	s.startSaves(unsaved, (*replica).releaseSaved)
}
