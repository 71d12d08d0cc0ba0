package objectlog

import (
	"context"
	"errors"
	"maps"
	"strings"

	"golang.org/x/sync/semaphore"

	"github.com/metasrv/metasrv/client/datanode/shared"
)

// scanCache remembers which regions each node log has, so that many purges read a segment once.
type scanCache struct {
	reading *semaphore.Weighted
	logs    map[uint64]*scannedLog
}

type scannedLog struct {
	// next is the first segment that was not read.
	next    uint64
	regions map[string]bool
	// unreadable is true if a segment may have the records of any region.
	unreadable bool
}

// Purge removes the batches of the logs whose prefixes begin with prefix from all node logs. These
// logs must have no writer, and IsPurged must be true for them. The caller then deletes the objects
// below prefix.
func (n *Node) Purge(ctx context.Context, prefix string) error {
	ids, err := n.nodeLogsWith(ctx, n.relative(prefix))
	for _, id := range ids {
		err = errors.Join(err, n.retire(ctx, id, true))
	}
	return err
}

// nodeLogsWith returns the node logs that may have records of a table. It disturbs no writer.
func (n *Node) nodeLogsWith(ctx context.Context, table string) (ids []uint64, _ error) {
	c := &n.scanned
	if err := c.reading.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer c.reading.Release(1)
	logs, err := n.listNodeLogs(ctx)
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(c.logs, func(id uint64, _ *scannedLog) bool {
		_, exists := logs[id]
		return !exists
	})
	for id, listed := range logs {
		if c.logs[id] == nil {
			c.logs[id] = &scannedLog{regions: map[string]bool{}}
		}
		if err := c.logs[id].readUpTo(ctx, n.objectsOf(id), listed); err != nil {
			return nil, err
		}
		if c.logs[id].mayHave(table) {
			ids = append(ids, id)
		}
	}
	return ids, nil
}

func (s *scannedLog) readUpTo(ctx context.Context, log objects, listed segmentRange) error {
	if s.next > listed.last {
		return nil
	}
	segments, err := log.readSegments(ctx, max(listed.first, s.next), listed.last)
	if err != nil {
		return err
	}
	for _, segment := range segments {
		s.unreadable = s.unreadable || segment.damage != nil && !errors.Is(segment.damage, shared.ErrNotFound)
		for _, r := range segment.records {
			s.regions[r.region] = true
		}
	}
	s.next = listed.last + 1
	return nil
}

func (s *scannedLog) mayHave(table string) bool {
	for region := range s.regions {
		if strings.HasPrefix(region, table) {
			return true
		}
	}
	return s.unreadable
}
