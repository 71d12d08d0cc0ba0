package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"syscall"

	"github.com/minio/minio-go/v7"

	"github.com/metasrv/metasrv/raftfsm/disk"
)

// ErrRestoreUsed means that a RestoreMarker belongs to another data folder.
var ErrRestoreUsed = errors.New("this restore was already made")

// markerStore keeps small files beside backups.
type markerStore interface {
	// readMarker returns fs.ErrNotExist if there is no such file.
	readMarker(ctx context.Context, file string) ([]byte, error)
	writeMarker(ctx context.Context, file string, content []byte) error
}

// RestoreMarker is a file beside the backups that lets a restore setting work for only one data
// folder. It is not a lock: only one process may use it at a time.
type RestoreMarker struct {
	store   markerStore
	file    string
	content []byte
}

// OpenRestoreMarker returns the marker of the restore named id from source, which is a backup or a
// store. nonce identifies the data folder that is restored. It returns ErrRestoreUsed if the marker
// was saved for another folder.
func (o Options) OpenRestoreMarker(ctx context.Context, source, id string, nonce uint64) (*RestoreMarker, error) {
	isStore, err := IsStore(source)
	if err != nil {
		return nil, err
	}
	location, backup := source, ""
	if !isStore {
		location, backup = path.Split(source)
	}
	key := sha256.Sum256([]byte(backup + "\x00" + id))
	m := &RestoreMarker{
		store:   &folderStore{dir: filepath.Clean(location)},
		file:    fmt.Sprintf("restore-%x.used", key[:8]),
		content: fmt.Appendf(nil, "restore-id %q\nfolder %016x\n", id, nonce),
	}
	if IsRemote(source) {
		if m.store, err = openBucket(location, o); err != nil {
			return nil, err
		}
	}
	switch saved, err := m.store.readMarker(ctx, m.file); {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return nil, fmt.Errorf("read the marker %s: %w", m.file, err)
	case !bytes.Equal(saved, m.content):
		return nil, fmt.Errorf("%w, says the marker %s", ErrRestoreUsed, m.file)
	}
	return m, nil
}

// Save writes the marker.
func (m *RestoreMarker) Save(ctx context.Context) error {
	if err := m.store.writeMarker(ctx, m.file, m.content); err != nil {
		return fmt.Errorf("write the marker %s, which keeps the restore from being repeated: %w", m.file, err)
	}
	return nil
}

func (f *folderStore) readMarker(_ context.Context, file string) ([]byte, error) {
	return os.ReadFile(filepath.Join(f.dir, file))
}

func (f *folderStore) writeMarker(_ context.Context, file string, content []byte) error {
	target := filepath.Join(f.dir, file)
	part, err := os.Create(target + ".part")
	if err != nil {
		return f.annotateError(err)
	}
	_, err = part.Write(content)
	if err := errors.Join(err, part.Sync(), part.Close()); err != nil {
		return f.annotateError(err)
	}
	if err := os.Rename(part.Name(), target); err != nil {
		return err
	}
	return f.sync()
}

// sync syncs the folder, unless its file system can't, as some network file systems.
func (f *folderStore) sync() error {
	err := disk.SyncDir(f.dir)
	if errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	return err
}

func (b *bucketStore) readMarker(ctx context.Context, file string) ([]byte, error) {
	object, err := b.open(ctx, file)
	if refusal, ok := errors.AsType[minio.ErrorResponse](err); ok && refusal.Code == minio.NoSuchKey {
		return nil, fs.ErrNotExist
	}
	if err != nil {
		return nil, err
	}
	defer object.Close()
	return io.ReadAll(object)
}

func (b *bucketStore) writeMarker(ctx context.Context, file string, content []byte) error {
	return b.AnnotateError(b.put(ctx, file, bytes.NewReader(content), int64(len(content))))
}
