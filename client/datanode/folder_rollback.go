package datanode

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	rollbackDir      = "rollback"
	rollbackInfoFile = "rollback.json"
)

// rollbackInfo is the content of rollbackInfoFile.
type rollbackInfo struct {
	Region        string          `json:"region"`
	SavedAt       time.Time       `json:"saved_at"`
	AfterEpoch    uint64          `json:"after_epoch"`
	AfterSequence uint64          `json:"after_sequence"`
	Table         json.RawMessage `json:"table"`
}

func (f *Folder) rollbackPath() string { return filepath.Join(f.path, rollbackDir) }

// WriteRollback atomically creates a folder below "rollback" for the writes of a replica after the
// given position, unless it exists. fill writes the files. Only an operator deletes such a folder,
// and until then an Agent reports it to metasrv.
func (f *Folder) WriteRollback(state ReplicaState, after Position, fill func(dir string) error) error {
	f.rollbackMu.Lock()
	defer f.rollbackMu.Unlock()
	name := fmt.Sprintf(replicaDirFormat+"-after-%d.%d-to-%d.%d",
		state.Region.Table(), state.Region.Number(), state.ID, after.Epoch, after.Seq, state.LogEnd.Epoch, state.LogEnd.Seq)
	dir := filepath.Join(f.rollbackPath(), name)
	if _, err := os.Stat(dir); err != nil {
		err := createDir(dir, func(temp string) error { return errors.Join(fill(temp), writeRollbackInfo(temp, state, after)) })
		if err != nil {
			return err
		}
		f.rollbacks.Add(1)
		f.logger.Warn("saved writes that the region lacks, and that may have been acknowledged", "region_id", state.Region, "folder", dir)
	}
	return errors.Join(SyncDir(f.rollbackPath()), SyncDir(f.path))
}

// CheckRoomForCopy returns an error if a copy of the given size would take over half of the free
// space.
func (f *Folder) CheckRoomForCopy(bytes uint64) error { return f.DiskUsage().checkRoom(bytes) }

func (u DiskUsage) checkRoom(bytes uint64) error {
	if u.Total > 0 && u.Free/2 < bytes {
		return fmt.Errorf("that needs over half of the %d free bytes on the disk", u.Free)
	}
	return nil
}

// WriteRollbackLog creates the file writes.jsonl in the rollback folder dir. The writer that encode
// gets fails before the file takes half of the free space.
func WriteRollbackLog(dir string, encode func(io.Writer) error) error {
	file, err := os.OpenFile(filepath.Join(dir, "writes.jsonl"), os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	w := bufio.NewWriter(&limitedWriter{file: file, disk: diskUsageOf(dir)})
	return cmp.Or(encode(w), w.Flush(), file.Close())
}

type limitedWriter struct {
	file    io.Writer
	disk    DiskUsage
	written uint64
}

func (w *limitedWriter) Write(p []byte) (int, error) {
	w.written += uint64(len(p))
	if err := w.disk.checkRoom(w.written); err != nil {
		return 0, err
	}
	return w.file.Write(p)
}

// createDir fills a temporary folder, syncs its files, and renames it to dir.
func createDir(dir string, fill func(temp string) error) error {
	temp := dir + tempSuffix
	defer func() { _ = os.RemoveAll(temp) }() // the next attempt removes it too
	if err := errors.Join(os.RemoveAll(temp), os.MkdirAll(temp, 0o750)); err != nil {
		return err
	}
	if err := fill(temp); err != nil {
		return err
	}
	if err := filepath.WalkDir(temp, func(path string, _ fs.DirEntry, err error) error { return cmp.Or(err, SyncDir(path)) }); err != nil {
		return err
	}
	return os.Rename(temp, dir)
}

func writeRollbackInfo(dir string, state ReplicaState, after Position) error {
	table, err := protojson.MarshalOptions{UseProtoNames: true}.Marshal(&metasrvpb.Table{TableName: state.Table.GetTableName(), Schema: state.Table.GetSchema()})
	if err != nil {
		return err
	}
	info := rollbackInfo{Region: state.Region.String(), SavedAt: time.Now().UTC(), AfterEpoch: after.Epoch, AfterSequence: after.Seq, Table: table}
	data, err := json.MarshalIndent(info, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, rollbackInfoFile), append(data, '\n'), 0o600)
}

// countRollbacks counts the folders of WriteRollback. It keeps the last count if they can't be
// listed, because metasrv may remove a node without any.
func (f *Folder) countRollbacks() {
	if !f.rollbackMu.TryLock() {
		return // WriteRollback counts its own folder
	}
	defer f.rollbackMu.Unlock()
	entries, err := os.ReadDir(f.rollbackPath())
	if err != nil && !errors.Is(err, fs.ErrNotExist) || f.checkPresent() != nil {
		return
	}
	var count uint32
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), replicaPrefix) && !strings.HasSuffix(e.Name(), tempSuffix) {
			count++
		}
	}
	f.rollbacks.Store(count)
}
