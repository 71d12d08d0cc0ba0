package replicated

import (
	"cmp"
	"context"
	"errors"
	"io"
	"math"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

func (s *service) snapshotFormat() string {
	if s.storage.engine != nil {
		return engineFormat
	}
	return machineFormat
}

func (s *service) cohortVersion() uint32 { return s.node.DataVersion() }

// beginExport works like a read of the whole region.
func (s *service) beginExport(ctx context.Context, route *datanode.Route) (*regionExport, error) {
	r, acknowledged, err := s.catchUpForRead(datanode.Unthrottled(ctx), route)
	if err != nil {
		return nil, err
	}
	if err := r.checkReadable(acknowledged, route); err != nil {
		return nil, err
	}
	if err := r.updateSnapshot(); err != nil {
		return nil, err
	}
	write := func(w io.Writer) error {
		_, err := r.backend.writeSnapshot(w)
		return err
	}
	confirm := func(end datanode.Position) error {
		if end.Seq < acknowledged.Seq {
			return metasrv.ErrNotReady.With("a snapshot has replaced the state of region %s during the export", r.info.Region)
		}
		return cmp.Or(r.confirmOutcomes(ctx), r.checkReadable(end, route))
	}
	return &regionExport{serving: r.ctx, storedBytes: r.backend.snapshotBytes(), write: write, confirm: confirm}, nil
}

func (s *service) importReplica(ctx context.Context, first *datanodepb.ImportRequest, openSnapshot snapshotOpener) (*datanodepb.CreateReplicaResponse, error) {
	route := first.GetReplica().GetRoute()
	created, err := s.node.CreateReplica(ctx, withoutRoles(first.GetReplica()))
	if err != nil {
		return nil, err
	}
	r, err := s.node.Lookup(route)
	if err != nil {
		return nil, err
	}
	if !first.GetInfo().GetEmpty() && r.LogEnd().Seq == 0 {
		needed := max(first.GetInfo().GetStoredBytes(), first.GetRemainingStoredBytes())
		err = r.importSnapshot(ctx, route, int64(min(needed, math.MaxInt64/4)), openSnapshot)
	}
	if blocked := r.blocked.Load(); blocked != nil {
		return nil, errCannotImport.With("%s", blocked.Cause)
	}
	if errors.Is(err, errNoRoom) {
		return nil, errCannotImport.With("%v: add disk space or datanodes", err)
	}
	return created, err
}

// withoutRoles makes all replicas of a request learners. A leader that is still empty would
// otherwise empty its followers.
func withoutRoles(request *datanodepb.CreateReplicaRequest) *datanodepb.CreateReplicaRequest {
	request = proto.CloneOf(request)
	if config := request.GetConfig(); config != nil {
		config.LeaderReplicaId = 0
		for _, replica := range config.GetReplicas() {
			replica.Learner = true
			replica.InSync = false
		}
	}
	return request
}

// importSnapshot fills an empty replica. The rest of the restore needs about storedBytes here.
func (r *replica) importSnapshot(ctx context.Context, route *datanode.Route, storedBytes int64, openSnapshot snapshotOpener) error {
	if r.intake.receiving.Swap(true) {
		return errStillReceiving
	}
	defer r.intake.receiving.Store(false)
	if err := r.checkDiskSpaceForImport(ctx, storedBytes); err != nil {
		return err
	}
	snapshot, err := openSnapshot()
	if err != nil {
		return err
	}
	return r.backend.readSnapshot(&importReader{ctx: ctx, s: r.s, from: snapshot}, func(end datanode.Position, replace func() error) error {
		if end != datanode.InheritedEntry {
			return errCannotImport.With("the snapshot is not from a backup")
		}
		_, err := r.s.node.Follow(ctx, route, func(*replica) (int, error) {
			return 0, r.withTurn(func() error { return r.installImported(replace) })
		})
		return err
	})
}

// checkDiskSpaceForImport keeps a restore from filling a disk that other tables need.
func (r *replica) checkDiskSpaceForImport(ctx context.Context, bytes int64) error {
	r.s.storage.awaitRoomForCopy(ctx, bytes)
	disk := r.s.storage.diskUsage()
	size := int64(disk.Used + disk.Free)
	if disk.Total > 0 && int64(disk.Used)+bytes > size/100*maxFilledPercent {
		return errCannotImport.With("the table needs about %d MiB more here, which would fill the disk to more than %d%%: add disk space or datanodes",
			bytes>>20+1, maxFilledPercent)
	}
	return checkRoom(disk, bytes)
}

// installImported replaces the state of a replica that has never had a role. The caller has the
// turn.
func (r *replica) installImported(replace func() error) error {
	r.tailMu.Lock()
	defer r.tailMu.Unlock()
	if r.LogEnd().Seq != 0 || r.s.node.State(r.info.Region).Config.GetLeaderReplicaId() != 0 {
		return errCannotImport.With("region %s is in use", r.info.Region)
	}
	r.setInstalling(true)
	defer r.setInstalling(false)
	return r.replaceState(replace)
}

// importReader reads a snapshot within the node's limit for copies, while the disk has free space.
type importReader struct {
	ctx  context.Context
	s    *service
	from io.Reader
	// unchecked counts the bytes since the last check.
	unchecked int
}

func (r *importReader) Read(p []byte) (int, error) {
	limiter := r.s.node.CopyLimiter()
	if r.unchecked >= limiter.PartSize(batchBytes) {
		if err := cmp.Or(limiter.Wait(r.ctx, r.unchecked), checkRoom(r.s.storage.diskUsage(), batchBytes)); err != nil {
			return 0, err
		}
		r.unchecked = 0
	}
	n, err := r.from.Read(p)
	r.unchecked += n
	return n, err
}
