package objectlog

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"github.com/metasrv/metasrv/client/datanode/shared"
)

const (
	logFolder      = "log/"
	manifestFolder = "checkpoint/"
	partFolder     = "part/"
	spillFolder    = "spill/"
	// positionDigits makes names sort like their positions.
	positionDigits = 20

	// A flush has flushFormat, which release 0.4.0 refuses. All other objects have plainFormat.
	plainFormat = 1
	flushFormat = 2
	// An object has the format version, an epoch, an id, the payload and a checksum.
	headerBytes = 1 + 8 + 8
	// fenceBytes is the size of an object without payload.
	fenceBytes = headerBytes + crc32.Size

	// maxReads is how often an object with a wrong checksum is read. The network may be at fault.
	maxReads = 3
	// maxOutage is how long a creation is repeated while the store returns errors.
	maxOutage = time.Minute
)

var errLaterFormat = errors.New("the object needs a later release")

func logName(position uint64) string { return fmt.Sprintf("%s%020d", logFolder, position) }

func manifestName(position uint64) string { return fmt.Sprintf("%s%020d", manifestFolder, position) }

func spillName(position uint64) string { return fmt.Sprintf("%s%020d", spillFolder, position) }

func partName(position, id, index uint64) string {
	return fmt.Sprintf("%s%020d-%016x-%d", partFolder, position, id, index)
}

// author identifies an opening, a node log, or one attempt to store a checkpoint.
type author struct{ epoch, id uint64 }

func newAuthor(epoch uint64) author { return author{epoch, rand.Uint64()} }

// object is the content of any key that this package creates.
type object struct {
	author
	payload []byte
	isFlush bool
}

// checksum covers the name, so that an object is valid only at its position.
func checksum(name string, data []byte) uint32 {
	table := crc32.MakeTable(crc32.Castagnoli)
	return crc32.Update(crc32.Checksum([]byte(name), table), table, data)
}

func (o object) encode(name string) []byte {
	data := append(make([]byte, 0, fenceBytes+len(o.payload)), plainFormat)
	if o.isFlush {
		data[0] = flushFormat
	}
	data = binary.BigEndian.AppendUint64(data, o.epoch)
	data = binary.BigEndian.AppendUint64(data, o.id)
	data = append(data, o.payload...)
	return binary.BigEndian.AppendUint32(data, checksum(name, data))
}

func decode(name string, data []byte) (object, error) {
	end := len(data) - crc32.Size
	if end < headerBytes || binary.BigEndian.Uint32(data[end:]) != checksum(name, data[:end]) {
		return object{}, fmt.Errorf("%w: wrong checksum", ErrDamaged)
	}
	if data[0] != plainFormat && data[0] != flushFormat {
		return object{}, fmt.Errorf("%w: it has format %d", errLaterFormat, data[0])
	}
	by := author{binary.BigEndian.Uint64(data[1:]), binary.BigEndian.Uint64(data[9:])}
	return object{author: by, payload: data[headerBytes:end:end], isFlush: data[0] == flushFormat}, nil
}

// objects accesses the objects of one log, by their names after the prefix.
type objects struct {
	store  shared.Store
	prefix string
}

func (s objects) read(ctx context.Context, name string) (object, error) {
	for reads := 1; ; reads++ {
		data, err := s.store.Get(ctx, s.prefix+name)
		if err != nil {
			return object{}, err
		}
		o, err := decode(name, data)
		if err == nil {
			return o, nil
		}
		if reads == maxReads {
			return o, fmt.Errorf("%s%s: %w", s.prefix, name, err)
		}
	}
}

// readListed is read for an object that must exist.
func (s objects) readListed(ctx context.Context, name string) (object, error) {
	o, err := s.read(ctx, name)
	if errors.Is(err, shared.ErrNotFound) {
		err = fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return o, err
}

// create returns nil if it has stored an encoded object, and shared.ErrExists if the name is taken.
func (s objects) create(ctx context.Context, name string, data []byte) error {
	for began := time.Now(); ; {
		err := s.store.Create(ctx, s.prefix+name, data)
		if err == nil || errors.Is(err, shared.ErrExists) || ctx.Err() != nil || time.Since(began) > maxOutage {
			return err
		}
	}
}

// ensure is create for an object whose content is right, whoever has stored it.
func (s objects) ensure(ctx context.Context, name string, o object) error {
	return s.ensureEncoded(ctx, name, o.encode(name))
}

func (s objects) ensureEncoded(ctx context.Context, name string, data []byte) error {
	if err := s.create(ctx, name, data); err != nil && !errors.Is(err, shared.ErrExists) {
		return fmt.Errorf("store %s%s: %w", s.prefix, name, err)
	}
	return nil
}

// claim returns nil if o is stored under name, and ErrFenced if another author was first. It waits
// through an outage of any length, because to give up closes the region. It gives up if the store
// takes other objects, but not this one.
func (s objects) claim(ctx context.Context, name string, o object) error {
	began := time.Now()
	takesOthers := false
	for {
		err := s.tryClaim(ctx, name, o)
		if err == nil || errors.Is(err, ErrFenced) || errors.Is(err, ErrDamaged) || ctx.Err() != nil || takesOthers {
			return err
		}
		takesOthers = time.Since(began) > maxOutage && s.takesObjects(ctx)
	}
}

func (s objects) tryClaim(ctx context.Context, name string, o object) error {
	if err := s.store.Create(ctx, s.prefix+name, o.encode(name)); !errors.Is(err, shared.ErrExists) {
		return err
	}
	switch found, err := s.read(ctx, name); {
	case errors.Is(err, shared.ErrNotFound), errors.Is(err, errLaterFormat): // only another writer collects it
		return ErrFenced
	case err != nil:
		return err
	case found.author != o.author:
		return fmt.Errorf("%w in epoch %d", ErrFenced, found.epoch)
	}
	return nil // the response to an earlier attempt was lost
}

// takesObjects reports whether the store creates a small object.
func (s objects) takesObjects(ctx context.Context) bool {
	key := fmt.Sprintf("probes/%016x", rand.Uint64())
	if err := s.store.Create(ctx, key, []byte("probe\n")); err != nil {
		return false
	}
	_ = s.store.Delete(ctx, []string{key}) // a leftover object is harmless
	return true
}

// positionIn returns the position of a key, and reports whether the key is in folder.
func (s objects) positionIn(folder, key string) (uint64, bool) {
	name, ok := strings.CutPrefix(key, s.prefix+folder)
	if !ok || len(name) < positionDigits || len(name) > positionDigits && folder != partFolder {
		return 0, false
	}
	position, err := strconv.ParseUint(name[:positionDigits], 10, 64)
	return position, err == nil
}

// listing summarizes the objects in a folder.
type listing struct {
	// last is the highest position, if found is true.
	last  uint64
	found bool
	// maxBytes is the size of the largest object.
	maxBytes int64
}

// list summarizes the objects in folder after the given name.
func (s objects) list(ctx context.Context, folder, after string) (listing, error) {
	listed, err := shared.ListAll(ctx, s.store, s.prefix+folder, s.prefix+after)
	var l listing
	for _, o := range listed {
		if position, ok := s.positionIn(folder, o.Key); ok {
			l = listing{last: position, found: true, maxBytes: max(l.maxBytes, o.Size)}
		}
	}
	return l, err
}
