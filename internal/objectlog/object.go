package objectlog

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/metasrv/metasrv/client/datanode/shared"
)

const (
	logFolder, manifestFolder, partFolder = "log/", "checkpoint/", "part/"
	// positionDigits makes names sort like their positions.
	positionDigits = 20

	formatVersion = 1
	// An object has the format version, an epoch, an id, the payload and a checksum.
	headerBytes = 1 + 8 + 8
	// fenceBytes is the size of an object without payload.
	fenceBytes = headerBytes + crc32.Size

	// maxReads is how often an object with a wrong checksum is read. The network may be at fault.
	maxReads = 3
	// maxOutage is how long a creation is repeated while the store returns errors. To give up
	// costs a replay of the region.
	maxOutage = time.Minute
)

func logName(position uint64) string { return fmt.Sprintf("%s%020d", logFolder, position) }

func manifestName(position uint64) string { return fmt.Sprintf("%s%020d", manifestFolder, position) }

func partName(position, id, index uint64) string {
	return fmt.Sprintf("%s%020d-%016x-%d", partFolder, position, id, index)
}

// author identifies an opening, or one attempt to store a checkpoint.
type author struct{ epoch, id uint64 }

func newAuthor(epoch uint64) author { return author{epoch, rand.Uint64()} }

// object is a batch, a fence, a manifest or a part.
type object struct {
	author
	payload []byte
}

// checksum covers the name, so that an object is valid only at its position.
func checksum(name string, data []byte) uint32 {
	table := crc32.MakeTable(crc32.Castagnoli)
	return crc32.Update(crc32.Checksum([]byte(name), table), table, data)
}

func (o object) encode(name string) []byte {
	data := append(make([]byte, 0, fenceBytes+len(o.payload)), formatVersion)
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
	if data[0] != formatVersion {
		return object{}, fmt.Errorf("format %d needs a later release", data[0])
	}
	return object{author{binary.BigEndian.Uint64(data[1:]), binary.BigEndian.Uint64(data[9:])}, data[headerBytes:end:end]}, nil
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

// create returns nil if it has stored o, and shared.ErrExists if the name is taken.
func (s objects) create(ctx context.Context, name string, o object) error {
	data := o.encode(name)
	for began := time.Now(); ; {
		err := s.store.Create(ctx, s.prefix+name, data)
		if err == nil || errors.Is(err, shared.ErrExists) || ctx.Err() != nil || time.Since(began) > maxOutage {
			return err
		}
	}
}

// claim returns nil if o is stored under name, and ErrFenced if another author was first.
func (s objects) claim(ctx context.Context, name string, o object) error {
	if err := s.create(ctx, name, o); !errors.Is(err, shared.ErrExists) {
		return err
	}
	switch found, err := s.read(ctx, name); {
	case errors.Is(err, shared.ErrNotFound): // only another writer collects it
		return ErrFenced
	case err != nil:
		return err
	case found.author != o.author:
		return fmt.Errorf("%w in epoch %d", ErrFenced, found.epoch)
	}
	return nil // the response to an earlier attempt was lost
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

// last returns the highest position in folder after the given name, or shared.ErrNotFound.
func (s objects) last(ctx context.Context, folder, after string) (uint64, error) {
	listed, err := shared.ListAll(ctx, s.store, s.prefix+folder, s.prefix+after)
	if err != nil {
		return 0, err
	}
	for _, l := range slices.Backward(listed) {
		if position, ok := s.positionIn(folder, l.Key); ok {
			return position, nil
		}
	}
	return 0, shared.ErrNotFound
}
