package objectlog

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/metasrv/metasrv/client/datanode/shared"
	"github.com/metasrv/metasrv/internal/sleep"
)

// segmentRange has the lowest and the highest listed segment of a node log.
type segmentRange struct{ first, last uint64 }

// listNodeLogs returns the node logs that have segments, by id.
func (n *Node) listNodeLogs(ctx context.Context) (map[uint64]segmentRange, error) {
	prefix := n.cfg.Root() + nodeLogFolder
	listed, err := shared.ListAll(ctx, n.cfg.Store, prefix, "")
	logs := map[uint64]segmentRange{}
	for _, o := range listed {
		name, _, _ := strings.Cut(strings.TrimPrefix(o.Key, prefix), "/")
		id, parseErr := strconv.ParseUint(name, 16, 64)
		if position, ok := n.objectsOf(id).positionIn(logFolder, o.Key); ok && parseErr == nil && o.Size != fenceBytes {
			r, known := logs[id]
			if !known {
				r.first = position
			}
			r.last = position
			logs[id] = r
		}
	}
	return logs, err
}

// sweepRegularly retires the node logs that have outlived their writers, until ctx is done. A
// writer deletes its own node logs before a second sweep sees them.
func (n *Node) sweepRegularly(ctx context.Context) {
	var seen map[uint64]segmentRange
	for sleep.For(ctx, n.cfg.MaxAge*3/2) {
		if n.cfg.Root() == "" {
			continue
		}
		logs, err := n.listNodeLogs(ctx)
		for id := range logs { // in random order, so that several nodes share the work
			if _, isOld := seen[id]; isOld {
				err = errors.Join(err, n.retire(ctx, id, ""))
			}
		}
		if err != nil && ctx.Err() == nil {
			n.cfg.Logger.Warn("unused node logs could not be deleted yet", "error", err)
		}
		seen = logs
	}
}

// Purge removes the batches of the logs whose prefixes begin with prefix from all node logs. These
// logs must have no writer. The caller then deletes the objects below prefix.
func (n *Node) Purge(ctx context.Context, prefix string) error {
	logs, err := n.listNodeLogs(ctx)
	if err != nil {
		return err
	}
	purged := n.relative(prefix)
	n.scanned.keepOnly(logs)
	for id, segments := range logs {
		regions, err := n.scanned.regionsIn(ctx, n.objectsOf(id), id, segments)
		if err == nil && slices.ContainsFunc(regions, func(region string) bool { return strings.HasPrefix(region, purged) }) {
			err = n.retire(ctx, id, purged)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// retire deletes the segments of any node log. Each region that still needs its batches gets them
// as a tail, unless its prefix begins with purged.
func (n *Node) retire(ctx context.Context, id uint64, purged string) error {
	log := n.objectsOf(id)
	c, err := log.sealAndRead(ctx)
	if err != nil {
		return err
	}
	saves, saving := errgroup.WithContext(ctx)
	saves.SetLimit(regionWindow)
	for key, batches := range c.batches {
		if purged == "" || !strings.HasPrefix(key.region, purged) {
			region := objects{n.cfg.Store, n.cfg.Root() + key.region}
			saves.Go(func() error { return region.saveTail(saving, key.position, batches, c.damage) })
		}
	}
	if err := saves.Wait(); err != nil {
		return err
	}
	mark := object{author: newAuthor(0)}
	if c.damage != nil {
		mark.payload = []byte(c.damage.Error())
	}
	if err := log.ensure(ctx, retiredName, mark); err != nil {
		return err
	}
	return log.deleteSegments(ctx)
}

// saveTail stores the batches of the link at position, if the region still needs them. It then
// refuses a damaged node log, so that an operator can put the objects back.
func (s objects) saveTail(ctx context.Context, position uint64, batches [][]byte, damage error) error {
	if needed, err := s.endsWith(ctx, position); !needed {
		return err
	}
	if damage != nil {
		return fmt.Errorf("the region %s needs a node log: %w", s.prefix, damage)
	}
	name := tailName(position)
	if err := s.ensure(ctx, name, object{author: newAuthor(0), payload: flush{batches: batches}.encode()}); err != nil {
		return err
	}
	if needed, err := s.endsWith(ctx, position); needed || err != nil {
		return err
	}
	return s.store.Delete(ctx, []string{s.prefix + name}) // a purge may have missed it
}

// endsWith reports whether a log has the object at position, and only fences after it.
func (s objects) endsWith(ctx context.Context, position uint64) (bool, error) {
	listed, err := shared.ListAll(ctx, s.store, s.prefix+logFolder, s.prefix+logName(position-1))
	listed = slices.DeleteFunc(listed, func(o shared.Object) bool {
		_, ok := s.positionIn(logFolder, o.Key)
		return !ok || o.Size == fenceBytes
	})
	return len(listed) == 1 && listed[0].Key == s.prefix+logName(position), err
}

// deleteSegments deletes the segments of a node log, and keeps its fences.
func (s objects) deleteSegments(ctx context.Context) error {
	listed, err := shared.ListAll(ctx, s.store, s.prefix+logFolder, "")
	if err != nil {
		return err
	}
	var keys []string
	for _, o := range listed {
		if o.Size != fenceBytes {
			keys = append(keys, o.Key)
		}
	}
	return s.store.Delete(ctx, keys)
}

// scanCache remembers which regions each node log has, so that many purges read a segment once.
type scanCache struct {
	mu   sync.Mutex
	logs map[uint64]*scannedLog
}

type scannedLog struct {
	last    uint64
	regions map[string]bool
}

func (c *scanCache) keepOnly(logs map[uint64]segmentRange) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.logs, func(id uint64, _ *scannedLog) bool { return logs[id].last == 0 })
}

// regionsIn returns the regions with records in a node log. It doesn't disturb the writer.
func (c *scanCache) regionsIn(ctx context.Context, log objects, id uint64, listed segmentRange) ([]string, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.logs == nil {
		c.logs = map[uint64]*scannedLog{}
	}
	if c.logs[id] == nil {
		c.logs[id] = &scannedLog{regions: map[string]bool{}}
	}
	scanned := c.logs[id]
	if scanned.last < listed.last {
		segments, err := log.readSegments(ctx, max(listed.first, scanned.last+1), listed.last)
		if err != nil {
			return nil, err
		}
		for _, segment := range segments {
			for _, r := range segment.records {
				scanned.regions[r.region] = true
			}
		}
		scanned.last = listed.last
	}
	return slices.Collect(maps.Keys(scanned.regions)), nil
}
