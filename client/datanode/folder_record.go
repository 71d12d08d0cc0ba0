package datanode

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode/internal/checksum"
	"github.com/metasrv/metasrv/internal/sleep"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

const (
	recordFile = "replica.pb"
	// upgradePause separates the rewrites of two records that lack a checksum. upgradeRetryPause
	// precedes each pass over these records.
	upgradePause      = 20 * time.Millisecond
	upgradeRetryPause = time.Second
)

// readRecord reads the recordFile in the folder of a replica. A release's file has no checksum.
func readRecord(dir string, region metasrv.RegionID) (record *datanodepb.ReplicaRecord, hasChecksum bool, err error) {
	file, err := os.ReadFile(filepath.Join(dir, recordFile))
	if err != nil {
		return nil, false, err
	}
	record = &datanodepb.ReplicaRecord{}
	data, err := checksum.Proto.Verify(filepath.Base(dir), file, func(file []byte) bool {
		if proto.Unmarshal(file, record) != nil || len(record.ProtoReflect().GetUnknown()) > 0 {
			return false
		}
		named := metasrv.RegionID(record.GetConfig().GetRegionId())
		return record.GetLeaderEpoch() != 0 && (named == 0 || named == region)
	})
	if err == nil {
		err = proto.Unmarshal(data, record)
	}
	if err != nil {
		return nil, false, fmt.Errorf("%s is damaged: %w", recordFile, err)
	}
	return record, len(data) < len(file), nil
}

func writeRecord(dir string, state ReplicaState) error {
	data, err := proto.Marshal(&datanodepb.ReplicaRecord{
		Table: state.Table, Config: state.Config, Role: state.Role, Demoted: state.Demoted, LeaderEpoch: state.Epoch,
	})
	if err != nil {
		return err
	}
	return WriteFile(filepath.Join(dir, recordFile), checksum.Proto.Add(filepath.Base(dir), data))
}

// upgradeRecords adds a checksum to the records of earlier releases. It writes one at a time after
// the start, and waits while the disk is full. It returns when all have one, or when ctx is done.
func (s *folderStore[R]) upgradeRecords(ctx context.Context, m *Manager) {
	for pending := true; pending && sleep.For(ctx, upgradeRetryPause); {
		pending = false
		for _, region := range s.Regions() {
			if r := s.get(region); r == nil || !r.lacksChecksum.Load() {
				continue
			}
			if errors.Join(m.Ready(), s.LastDiskError()) != nil || !sleep.For(ctx, upgradePause) || s.upgradeRecord(ctx, m, region) != nil {
				pending = true
			}
		}
	}
}

func (s *folderStore[R]) upgradeRecord(ctx context.Context, m *Manager, id metasrv.RegionID) error {
	return m.withStorage(ctx, id, func(*region, ReplicaState) error {
		r := s.get(id)
		if r == nil || !r.lacksChecksum.Load() {
			return nil
		}
		return s.probeAfter(s.save(r, *r.state.Load()))
	})
}
