package replicated

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime/debug"
	"strconv"
	"time"

	bolt "go.etcd.io/bbolt"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/internal/sharedlog"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// Release 04c172bf kept the log of each replica in a bbolt file. For a split or merge, it copied
// the snapshot and the log of each source into a numbered folder.
const legacyLogFile, legacySourcesDir = "log.db", "sources"

var errEmptyLegacyLog = errors.New("its entries are lost")

// legacyLog has entries by their big-endian numbers. Of the first one, only the position counts.
type legacyLog struct {
	bucket     *bolt.Bucket
	start, end datanode.Position
}

// withLegacyLog calls use with the log in dir, or returns fs.ErrNotExist.
func withLegacyLog(dir string, use func(legacyLog) error) (err error) {
	// bbolt panics on a damaged page, and reads beyond the end of a shortened file.
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if value := recover(); value != nil {
			err = fmt.Errorf("%w: %v", sharedlog.ErrDamaged, value)
		}
		if err != nil {
			err = fmt.Errorf("%s: %w", legacyLogFile, err)
		}
	}()
	db, err := bolt.Open(filepath.Join(dir, legacyLogFile), 0o600, &bolt.Options{Timeout: time.Second, ReadOnly: true})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	return db.View(func(tx *bolt.Tx) error {
		l := legacyLog{bucket: tx.Bucket([]byte("log"))}
		if l.bucket == nil {
			return errEmptyLegacyLog
		}
		first, _ := l.bucket.Cursor().First()
		last, _ := l.bucket.Cursor().Last()
		var startErr, endErr error
		l.start, _, startErr = l.read(binary.BigEndian.Uint64(first), 0, 0)
		l.end, _, endErr = l.read(binary.BigEndian.Uint64(last), 0, 0)
		if err := errors.Join(startErr, endErr); err != nil {
			return err
		}
		return use(l)
	})
}

// read is a logReader.
func (l legacyLog) read(after, last uint64, maxBytes int) (previous datanode.Position, entries []*datanodepb.Entry, err error) {
	for seq, size := after, 0; seq == after || seq <= last && size < maxBytes; seq++ {
		value, entry := l.bucket.Get(binary.BigEndian.AppendUint64(nil, seq)), &datanodepb.Entry{}
		if value == nil || proto.Unmarshal(value, entry) != nil {
			return previous, nil, fmt.Errorf("%w: entry %d can't be read", sharedlog.ErrDamaged, seq)
		}
		if seq == after {
			previous = datanode.Position{Epoch: entry.GetEpoch(), Seq: seq}
		} else {
			entries, size = append(entries, entry), size+len(value)
		}
	}
	return previous, entries, nil
}

// migrateLog moves a bbolt file into the shared log. The file is deleted last, so the migration
// starts again after a crash.
func (r *replica) migrateLog() error {
	if _, err := os.Stat(r.path(legacyLogFile)); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if r.s.storage.engine != nil {
		return errOtherKind
	}
	err := withLegacyLog(r.info.Dir, r.importLog)
	// On a full disk, the format may not have stopped the release, which creates an empty file in a
	// migrated folder. If the folder was not migrated, the shared log lacks the replica, which then
	// counts as damaged.
	if err != nil && !errors.Is(err, errEmptyLegacyLog) {
		r.s.storage.logs.Remove(r.id())
		_ = r.s.storage.folder.ProbeDisk() // the Node tries again once a full disk has space
		return err
	}
	return errors.Join(os.Remove(r.path(legacyLogFile)), datanode.SyncDir(r.info.Dir))
}

func (r *replica) importLog(old legacyLog) error {
	log, err := r.s.storage.logs.Create(r.id(), old.start)
	for err == nil && log.End().Seq < old.end.Seq {
		var entries []*datanodepb.Entry
		if _, entries, err = old.read(log.End().Seq, old.end.Seq, batchBytes); err == nil {
			err = log.Append(log.End(), entries)
		}
		log.Evict(old.end.Seq)
	}
	return err
}

func (r *replica) legacySourceDir(i int) string {
	return filepath.Join(r.path(legacySourcesDir), strconv.Itoa(i))
}

// legacySourceEnds returns the last entries of the copied sources, or nil if a copy is missing.
func (r *replica) legacySourceEnds() (ends []datanode.Position, err error) {
	dirs, err := os.ReadDir(r.path(legacySourcesDir))
	for i := 0; i < len(dirs) && err == nil; i++ {
		err = withLegacyLog(r.legacySourceDir(i), func(l legacyLog) error {
			ends = append(ends, l.end)
			return nil
		})
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return ends, err
}

func (b *memoryBackend) loadLegacySource(ctx context.Context, i int) (state heldState, err error) {
	dir := b.r.legacySourceDir(i)
	err = withLegacyLog(dir, func(l legacyLog) (err error) {
		state, err = b.loadState(i, dir, func(p *progress, to applier) error { return p.replay(ctx, l.read, l.end.Seq, to, &outcomeChecker{}) })
		return err
	})
	return state, err
}
