package sharedlog

import (
	"cmp"
	"errors"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/client/datanode"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// manifestPaths returns the two copies of the manifest. It alone knows the ends of idle logs.
func (s *Store) manifestPaths() [2]string {
	return [...]string{filepath.Join(s.cfg.Dir, "manifest"), filepath.Join(s.cfg.Dir, "manifest-copy")}
}

// loadManifest returns the first intact copy, or nil. Other errors than damage are returned.
func (s *Store) loadManifest() (*datanodepb.LogManifest, error) {
	for _, path := range s.manifestPaths() {
		data, err := os.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		} else if err != nil && !isDamage(err) {
			return nil, err
		}
		manifest := &datanodepb.LogManifest{}
		if data, err := verified(data); err == nil && proto.Unmarshal(data, manifest) == nil {
			return manifest, nil
		}
		s.noteDamage(path, cmp.Or(err, errChecksum))
	}
	return nil, nil
}

// ensureManifest saves the first manifest of this process, which must precede its first segment.
func (s *Store) ensureManifest() error {
	s.manifestMu.Lock()
	has := s.hasManifest
	s.manifestMu.Unlock()
	if has {
		return nil
	}
	return s.saveManifest()
}

// saveManifest makes the manifest reflect all records that were stored before the call.
func (s *Store) saveManifest() error {
	s.manifestMu.Lock()
	defer s.manifestMu.Unlock()
	manifest := s.takeManifest()
	if manifest == nil {
		return nil
	}
	data, err := proto.MarshalOptions{}.MarshalAppend(make([]byte, crc32.Size), manifest)
	if err == nil && !s.hasManifest {
		err = s.createDir()
	}
	for _, path := range s.manifestPaths() {
		if err == nil {
			err = datanode.WriteFile(path, withChecksum(data))
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.changed, s.hasManifest = s.changed || err != nil, s.hasManifest || err == nil
	return err
}

func (s *Store) createDir() error {
	if err := os.Mkdir(s.cfg.Dir, 0o750); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return datanode.SyncDir(filepath.Dir(s.cfg.Dir))
}

// takeManifest returns the current manifest, or nil if it has been taken before.
func (s *Store) takeManifest() *datanodepb.LogManifest {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.changed {
		return nil
	}
	s.changed = false
	s.manifestIndex = s.nextIndex
	manifest := &datanodepb.LogManifest{NextIndex: s.nextIndex, Serial: s.serial, Closed: s.closed}
	for id, l := range s.logs {
		manifest.Logs = append(manifest.Logs, &datanodepb.LogManifest_Log{
			RegionId: uint64(id.Region), ReplicaId: uint64(id.Replica), Serial: l.serial, EndLost: l.endLost,
			End: &datanodepb.LogPosition{Epoch: l.End().Epoch, Sequence: l.End().Seq},
		})
	}
	return manifest
}
