package objectlog

import (
	"cmp"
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
	links map[recordKey]*linkContent
	// damage is the error of the first missing or damaged segment. lastDamaged is the number of the
	// last one.
	damage      error
	lastDamaged int
	// headless means that the header is missing, so any number of last segments may be missing too.
	headless bool
	// retired means that the batches of links are in the regions' spills.
	retired bool
}

// linkContent has the records of one link.
type linkContent struct {
	// batches ends before the first missing record. hasGap is true if later records follow.
	batches [][]byte
	hasGap  bool
	// lastSegment has the last record.
	lastSegment int
}

func newContent(segments []readSegment) *content {
	c := &content{links: map[recordKey]*linkContent{}, headless: errors.Is(segments[headerNumber].damage, shared.ErrNotFound)}
	for number, segment := range segments {
		if segment.damage != nil && (number != headerNumber || c.headless) {
			c.damage = cmp.Or(c.damage, segment.damage)
			c.lastDamaged = number
		}
		if number == headerNumber {
			continue
		}
		for _, r := range segment.records {
			if c.links[r.recordKey] == nil {
				c.links[r.recordKey] = &linkContent{}
			}
			link := c.links[r.recordKey]
			link.hasGap = link.hasGap || r.index != uint64(len(link.batches))
			link.lastSegment = number
			if !link.hasGap {
				link.batches = append(link.batches, r.batch)
			}
		}
	}
	return c
}

// batchesOf returns the batches of a link. It also returns ErrDamaged unless the link's records
// show that no damaged segment had another one.
func (c *content) batchesOf(key recordKey) ([][]byte, error) {
	switch link := c.links[key]; {
	case link == nil:
		return nil, c.damage
	case link.hasGap || link.lastSegment < c.lastDamaged || c.headless:
		return link.batches, cmp.Or(c.damage, errMalformed)
	default:
		return link.batches, nil
	}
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
	key := recordKey{n.relative(region.prefix), to.position}
	if !c.retired || c.links[key] == nil {
		batches, err := c.batchesOf(key)
		if err != nil && c.headless { // its writer may have deleted it after a lost flush
			err = fmt.Errorf("%w: the store lacks objects in %s, or the last objects in %s%s", ErrDamaged, n.objectsOf(to.nodeLog).prefix, region.prefix, logFolder)
		}
		return batches, err
	}
	spill, err := region.readListed(ctx, spillName(to.position))
	if err != nil {
		return nil, err
	}
	saved, err := decodeFlush(spill.payload)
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
	segments, err := s.readSegments(ctx, headerNumber, last)
	if err != nil {
		return nil, err
	}
	// After a retirement, the seal may have the number of a deleted segment.
	if retired, err := s.readRetired(ctx); retired != nil || err != nil {
		return retired, err
	}
	return newContent(segments), nil
}

// readRetired returns nil unless the node log is retired. The mark has a record for each link with
// a spill. A record without a region describes a damage.
func (s objects) readRetired(ctx context.Context) (*content, error) {
	mark, err := s.read(ctx, retiredName)
	if errors.Is(err, shared.ErrNotFound) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	records, err := decodeSegment(mark.payload)
	c := &content{links: map[recordKey]*linkContent{}, retired: true}
	for _, r := range records {
		c.links[r.recordKey] = &linkContent{}
		if r.region == "" {
			c.damage = fmt.Errorf("%w: %s was retired with this damage: %s", ErrDamaged, s.prefix, r.batch)
		}
	}
	return c, err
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
				err = fmt.Errorf("%w: %s%s is empty, and must be overwritten with a copy", ErrDamaged, s.prefix, name)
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
