package objectlog

import (
	"context"
	"errors"
	"fmt"
	"path"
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
				err = errors.Join(err, n.retire(ctx, id, false))
			}
		}
		if err != nil && ctx.Err() == nil {
			n.cfg.Logger.Warn("unused node logs could not be deleted yet", "error", err)
		}
		seen = logs
	}
}

// retire deletes the segments of any node log. Each region that still needs its batches gets them
// as a spill. A node log with lost segments stays, so that an operator can put them back. With
// force, it stays only for a region that is known to need them.
func (n *Node) retire(ctx context.Context, id uint64, force bool) error {
	log := n.objectsOf(id)
	c, err := log.sealAndRead(ctx)
	switch {
	case err != nil:
		return err
	case c.damage != nil && !c.retired && !c.headless && !force:
		return fmt.Errorf("delete %s when all regions are open: %w", log.prefix, c.damage)
	case !c.retired:
		if err := n.releaseWanted(ctx, log); err != nil {
			return err
		}
		mark, err := n.spillAll(ctx, c)
		if err == nil && !c.headless { // without a header, each reader finds the damage anyway
			err = log.ensure(ctx, retiredName, object{author: newAuthor(0), payload: mark})
		}
		if err != nil {
			return err
		}
	}
	return log.deleteIf(ctx, logFolder, func(o shared.Object) bool { return o.Size != fenceBytes })
}

// keepForRepair keeps a node log from being retired while a region waits for its lost segments.
func (n *Node) keepForRepair(ctx context.Context, region objects, to link) error {
	c, err := n.cachedContent(ctx, to.nodeLog)
	if err != nil || c.retired || c.headless {
		return err
	}
	name := fmt.Sprintf("%s%s%d", wantedFolder, n.relative(region.prefix), to.position)
	return n.objectsOf(to.nodeLog).ensure(ctx, name, object{author: newAuthor(0)})
}

// releaseWanted deletes the objects of keepForRepair. It fails while one of their regions waits.
func (n *Node) releaseWanted(ctx context.Context, log objects) error {
	listed, err := shared.ListAll(ctx, log.store, log.prefix+wantedFolder, "")
	if err != nil {
		return err
	}
	for _, o := range listed {
		region, name := path.Split(strings.TrimPrefix(o.Key, log.prefix+wantedFolder))
		position, err := strconv.ParseUint(name, 10, 64)
		if err != nil {
			continue
		}
		if needed, err := n.isNeeded(ctx, recordKey{region, position}); err != nil {
			return err
		} else if needed {
			return fmt.Errorf("%w: the region %s waits for lost objects of %s", ErrDamaged, n.region(region).prefix, log.prefix)
		}
		if err := log.store.Delete(ctx, []string{o.Key}); err != nil {
			return err
		}
	}
	return nil
}

// spillAll stores the spills that regions need, and returns the payload of the mark.
func (n *Node) spillAll(ctx context.Context, c *content) (mark []byte, _ error) {
	if c.damage != nil {
		mark = record{batch: []byte(c.damage.Error())}.appendTo(nil)
	}
	var mu sync.Mutex
	spills, spilling := errgroup.WithContext(ctx)
	spills.SetLimit(regionWindow)
	for key := range c.links {
		spills.Go(func() error {
			if needed, err := n.isNeeded(spilling, key); !needed || err != nil {
				return err
			}
			mu.Lock()
			mark = record{recordKey: key}.appendTo(mark)
			mu.Unlock()
			return n.spill(spilling, key, c)
		})
	}
	err := spills.Wait()
	return mark, err
}

func (n *Node) spill(ctx context.Context, key recordKey, c *content) error {
	region, name := n.region(key.region), spillName(key.position)
	batches, err := c.batchesOf(key)
	if err != nil {
		return fmt.Errorf("the region %s needs a node log: %w", region.prefix, err)
	}
	if err := region.ensure(ctx, name, object{author: newAuthor(0), payload: flush{batches: batches}.encode()}); err != nil {
		return err
	}
	if purged, err := n.cfg.IsPurged(ctx, key.region); !purged {
		return err
	}
	return region.store.Delete(ctx, []string{region.prefix + name}) // the purge may have missed it
}

// isNeeded returns false if a later object has replaced a link, or if its table is purged. Missing
// objects prove nothing, because an operator may put them back.
func (n *Node) isNeeded(ctx context.Context, key recordKey) (bool, error) {
	region := n.region(key.region)
	later, err := region.list(ctx, logFolder, logName(key.position))
	if err != nil || later.maxBytes > fenceBytes {
		return false, err
	}
	checkpoints, err := region.list(ctx, manifestFolder, manifestName(key.position))
	if err != nil || checkpoints.found {
		return false, err
	}
	purged, err := n.cfg.IsPurged(ctx, key.region)
	return !purged, err
}

// deleteIf deletes the objects in a folder that match.
func (s objects) deleteIf(ctx context.Context, folder string, matches func(shared.Object) bool) error {
	listed, err := shared.ListAll(ctx, s.store, s.prefix+folder, "")
	if err != nil {
		return err
	}
	var keys []string
	for _, o := range listed {
		if matches(o) {
			keys = append(keys, o.Key)
		}
	}
	return s.store.Delete(ctx, keys)
}
