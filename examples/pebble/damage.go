package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/record"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/metasrv/metasrv/client/datanode/replicated"
)

var errManifestTail = errors.New("the last record of the manifest is incomplete or damaged")

// Damage makes the engine a replicated.DamageChecker. A damaged file has the key ranges of many
// machines, also of later ones, and no compaction can remove it. So the whole database must go.
func (e *engine) Damage() error {
	if damage := e.damage.Load(); damage != nil {
		return *damage
	}
	return nil
}

func (e *engine) noteDamage(err error) { e.damage.CompareAndSwap(nil, &err) }

// checkRead notes the damage that the error of a read shows, and returns the error.
func (e *engine) checkRead(err error) error {
	if pebble.IsCorruptionError(err) || errors.Is(err, syscall.EIO) {
		e.noteDamage(err)
	}
	if file := pebble.ExtractDataCorruptionInfo(err); file != nil {
		return describe(*file)
	}
	return err
}

// listener notes the damage that Pebble finds, for which it would end the process. Pebble repeats
// a failed background job at once, so the listener pauses where Pebble holds no lock for long.
func (e *engine) listener() *pebble.EventListener {
	const retryPause = 100 * time.Millisecond
	return &pebble.EventListener{
		DataCorruption: func(file pebble.DataCorruptionInfo) {
			e.noteDamage(describe(file))
			time.Sleep(retryPause)
		},
		BackgroundError: func(err error) {
			switch {
			case pebble.IsCorruptionError(err):
				e.noteDamage(err)
			case e.Damage() != nil && errors.Is(err, fs.ErrNotExist):
				time.Sleep(retryPause)
			default:
				slog.Error("a background job of Pebble has failed", "error", err)
			}
		},
	}
}

func describe(file pebble.DataCorruptionInfo) error {
	return fmt.Errorf("the file %s is damaged: %w", filepath.Base(file.Path), file.Details)
}

// openChecked opens the database, if possible also with missing files. It lets Pebble delete no
// file that a damaged manifest fails to list.
func (e *engine) openChecked(dir string, options *pebble.Options) error {
	options.EventListener = e.listener()
	found, err := pebble.Peek(dir, vfs.Default)
	if err != nil { // it reads only names, so this is no damage, but perhaps a format of a later Pebble
		return err
	}
	err = checkManifest(dir, found)
	if errors.Is(err, errManifestTail) { // it may be the harmless result of a power failure
		slog.Warn("files that the manifest doesn't list are moved to the folder archive", "dir", dir, "error", err)
		err = archiveUnlisted(dir, options.Clone())
	}
	if err == nil {
		e.db, err = pebble.Open(dir, options)
		if isDamage(err) {
			e.noteDamage(err)
			options.DisableConsistencyCheck = true
			e.db, err = pebble.Open(dir, options)
		}
	}
	if isDamage(err) {
		return fmt.Errorf("%w: %w", replicated.ErrEngineDamaged, err)
	}
	return err
}

func archiveUnlisted(dir string, options *pebble.Options) error {
	options.Cleaner = pebble.ArchiveCleaner{}
	options.DisableAutomaticCompactions = true
	db, err := pebble.Open(dir, options)
	if err != nil {
		return err
	}
	return db.Close()
}

// isDamage reports whether an error at the start is due to the contents of the folder. Other errors
// of the operating system may pass.
func isDamage(err error) bool {
	errno, isSystemError := errors.AsType[syscall.Errno](err)
	return err != nil && (!isSystemError || errno == syscall.ENOENT)
}

// checkManifest reads the list of Pebble's files. Pebble itself takes any bad record for the end of
// the list, and a missing list for a new database. It then deletes the files that it doesn't know.
func checkManifest(dir string, found *pebble.DBDesc) error {
	if !found.Exists {
		names, err := vfs.Default.List(dir)
		if slices.ContainsFunc(names, func(name string) bool { return strings.HasSuffix(name, ".sst") }) {
			return errors.New("the file marker.manifest.* is missing")
		}
		return err
	}
	data, err := os.ReadFile(found.ManifestFilename)
	if err != nil {
		return err
	}
	records := record.NewReader(bytes.NewReader(data), 0)
	end := int64(0)
	for readRecord(records) {
		end = records.Offset()
	}
	if end == int64(len(data)) && end > 0 {
		return nil
	}
	isTail := end > 0
	for next := end + 1; next < int64(len(data)) && isTail; next++ {
		isTail = !readRecord(record.NewReader(bytes.NewReader(data[next:]), 0))
	}
	if isTail {
		return errManifestTail
	}
	return fmt.Errorf("the file %s has a bad record at byte %d", filepath.Base(found.ManifestFilename), end)
}

// readRecord reports whether the next record is intact.
func readRecord(records *record.Reader) bool {
	next, err := records.Next()
	if err == nil {
		_, err = io.Copy(io.Discard, next)
	}
	return err == nil
}
