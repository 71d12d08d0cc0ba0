package objectlog

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/metasrv/metasrv/client/datanode/shared"
)

const (
	// segmentWindow is the number of segments that are read at a time.
	segmentWindow = 128
	// contentLifetime is how long the regions of a failed process share one read of its node log.
	contentLifetime = 20 * time.Second
)

// content is what a sealed node log has.
type content struct {
	// batches has an entry for each link with records. It lacks the batches after a damage.
	batches map[recordKey][][]byte
	// damage is the error of the first missing or damaged segment.
	damage error
	// retired means that batches is empty, and that the regions have tails.
	retired bool
}

// sharedContent lets concurrent openings wait for one read.
type sharedContent struct {
	reading *semaphore.Weighted
	content *content
}

// linkedBatches seals a node log, and returns the batches of a link. With ErrDamaged, it returns
// the batches before the damage.
func (n *Node) linkedBatches(ctx context.Context, region objects, to link) ([][]byte, error) {
	c, err := n.cachedContent(ctx, to.nodeLog)
	if err != nil {
		return nil, err
	}
	if !c.retired {
		return c.batches[recordKey{n.relative(region.prefix), to.position}], c.damage
	}
	tail, err := region.read(ctx, tailName(to.position))
	if errors.Is(err, shared.ErrNotFound) {
		return nil, c.damage
	} else if err != nil {
		return nil, err
	}
	saved, err := decodeFlush(tail.payload)
	return saved.batches, err
}

func (n *Node) cachedContent(ctx context.Context, id uint64) (*content, error) {
	entry, _ := n.contents.LoadOrStore(id, &sharedContent{reading: semaphore.NewWeighted(1)})
	cached := entry.(*sharedContent)
	if err := cached.reading.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer cached.reading.Release(1)
	if cached.content != nil {
		return cached.content, nil
	}
	var err error
	cached.content, err = n.objectsOf(id).sealAndRead(ctx)
	time.AfterFunc(contentLifetime, func() { n.contents.CompareAndDelete(id, entry) })
	return cached.content, err
}

// sealAndRead ends a node log, and returns its content.
func (s objects) sealAndRead(ctx context.Context) (*content, error) {
	last, err := s.seal(ctx)
	if err != nil {
		return nil, fmt.Errorf("seal %s: %w", s.prefix, err)
	}
	segments, err := s.readSegments(ctx, 1, last)
	if err != nil {
		return nil, err
	}
	// After a retirement, the seal may have the number of a deleted segment.
	if retired, err := s.readRetired(ctx); retired != nil || err != nil {
		return retired, err
	}
	c := &content{batches: map[recordKey][][]byte{}}
	for _, segment := range segments {
		if c.damage == nil {
			c.damage = segment.damage
		}
		for _, r := range segment.records {
			batches := c.batches[r.recordKey]
			if c.damage == nil {
				batches = append(batches, r.batch)
			}
			c.batches[r.recordKey] = batches
		}
	}
	return c, nil
}

// readRetired returns nil unless the node log is retired.
func (s objects) readRetired(ctx context.Context) (*content, error) {
	mark, err := s.read(ctx, retiredName)
	if errors.Is(err, shared.ErrNotFound) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	c := &content{retired: true}
	if len(mark.payload) > 0 {
		c.damage = fmt.Errorf("%w: %s was retired with this damage: %s", ErrDamaged, s.prefix, mark.payload)
	}
	return c, nil
}

// seal makes sure that a fence follows the last segment, and returns the number of that segment.
func (s objects) seal(ctx context.Context) (last uint64, err error) {
	fence := object{author: newAuthor(0)}
	for ahead := uint64(0); ; ahead = 2*ahead + 1 {
		listed, err := shared.ListAll(ctx, s.store, s.prefix+logFolder, s.prefix+logName(last))
		if err != nil {
			return 0, err
		}
		fenced := false
		for _, o := range listed {
			switch position, ok := s.positionIn(logFolder, o.Key); {
			case ok && o.Size != fenceBytes:
				last = position
				fenced = false
			case ok && position == last+1:
				fenced = true
			}
		}
		if fenced {
			return last, nil
		}
		// A busy writer would win each race for the next number, so later attempts aim ahead of it.
		if ahead > 0 {
			if err := s.ensure(ctx, logName(last+1+ahead), fence); err != nil {
				return 0, err
			}
		}
		next := logName(last + 1)
		if err := s.create(ctx, next, fence.encode(next)); !errors.Is(err, shared.ErrExists) {
			return last, err
		}
	}
}

// readSegment is the outcome of reading one segment.
type readSegment struct {
	records []record
	// damage is an ErrDamaged, or nil.
	damage error
}

// readSegments reads the segments from first to last.
func (s objects) readSegments(ctx context.Context, first, last uint64) ([]readSegment, error) {
	segments := make([]readSegment, last+1-first)
	reads, reading := errgroup.WithContext(ctx)
	reads.SetLimit(segmentWindow)
	for i := range segments {
		reads.Go(func() error {
			name := logName(first + uint64(i))
			o, err := s.readListed(reading, name)
			if err == nil && len(o.payload) == 0 {
				err = fmt.Errorf("%w: a fence has replaced the segment %s%s", ErrDamaged, s.prefix, name)
			}
			if err == nil {
				segments[i].records, err = decodeSegment(o.payload)
			}
			if errors.Is(err, ErrDamaged) {
				segments[i].damage = err
				return nil
			}
			return err
		})
	}
	return segments, reads.Wait()
}
