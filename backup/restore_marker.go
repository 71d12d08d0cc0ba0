package backup

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"path"
)

// ErrRestoreUsed means that a RestoreMarker belongs to another data folder.
var ErrRestoreUsed = errors.New("this restore was already made")

// RestoreMarker is a file beside the backups that lets a restore setting work for only one data
// folder. It is not a lock: only one process may use it at a time.
type RestoreMarker struct {
	store   Files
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
		file:    fmt.Sprintf("restore-%x.used", key[:8]),
		content: fmt.Appendf(nil, "restore-id %q\nfolder %016x\n", id, nonce),
	}
	if m.store, err = OpenFiles(cmp.Or(location, "."), o); err != nil {
		return nil, err
	}
	switch saved, err := m.store.Get(ctx, m.file); {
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
	if err := m.store.Put(ctx, m.file, m.content); err != nil {
		return fmt.Errorf("write the marker %s, which keeps the restore from being repeated: %w", m.file, err)
	}
	return nil
}
