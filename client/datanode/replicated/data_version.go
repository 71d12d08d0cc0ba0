package replicated

import (
	"cmp"
	"log/slog"
	"reflect"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// maxVersionEntries is the number of idle regions of a node that log a new data version at a time.
const maxVersionEntries = 4

// ErrDataVersion is the error of Client.WriteWithVersion while the region has a lower data version
// than the write needs. The write was not logged.
var ErrDataVersion = &metasrv.Error{Kind: metasrv.KindFailedPrecondition, Reason: "DATA_VERSION"}

// VersionedMachine is a StateMachine of a program that declares Config.DataVersions.
type VersionedMachine interface {
	StateMachine
	// SetDataVersion names the version under whose rules all later calls run, including Snapshot.
	// The first call precedes all others: before Restore, it has the version of the snapshot. The
	// version then only rises, at the same place in the log on each replica and in each replay.
	SetDataVersion(version uint32)
}

// warnIfUnversioned points to a misspelled method. It is no error, because a release that only adds
// commands need not know the version.
func warnIfUnversioned[M StateMachine](cfg Config) {
	isInterface := reflect.TypeFor[M]().Kind() == reflect.Interface
	if cfg.DataVersions.Lowest < cfg.DataVersions.Highest && !isInterface && !implements[M, VersionedMachine]() {
		cmp.Or(cfg.Logger, slog.Default()).Warn("the program supports several data versions, but its state machine has no method SetDataVersion(uint32)")
	}
}

// requireDataVersion moves the id of a write to a field that datanodes without versions don't know.
func requireDataVersion(request *datanodepb.WriteRequest, version uint32) {
	if version > 1 {
		request.Versioned = &datanodepb.VersionedWrite{DataVersion: version, WriteId: request.GetWriteId()}
		request.WriteId = nil
	}
}

// explainVersionRefusal converts the error with which release 0.4.0 refuses a versioned write.
func explainVersionRefusal(request *datanodepb.WriteRequest, err error) error {
	if request.GetVersioned() == nil || status.Code(err) != codes.InvalidArgument || !strings.Contains(err.Error(), "write_id") {
		return err
	}
	return datanode.ToGRPC(ErrDataVersion.With("the write needs data version %d, but the program of datanode %d declares no versions",
		request.GetVersioned().GetDataVersion(), request.GetRoute().GetNodeId()))
}

// splitByVersion returns the writes that a data version allows, and those that need a higher one.
func splitByVersion(group []*queuedWrite, version uint32) (allowed, early []*queuedWrite) {
	allowed = slices.DeleteFunc(group, func(w *queuedWrite) bool {
		if w.GetVersioned().GetDataVersion() <= version {
			return false
		}
		early = append(early, w)
		return true
	})
	return allowed, early
}

// versionError returns the error for a write that was not logged because of its data version. The
// region has applied its whole log, so an earlier attempt shows in version.
func (w *queuedWrite) versionError(region metasrv.RegionID, version uint32) error {
	needed := w.GetVersioned().GetDataVersion()
	if needed <= version {
		return metasrv.ErrNotReady.With("the data version of region %s has risen during the write", region)
	}
	return ErrDataVersion.With("the write needs data version %d, but region %s has version %d; see: metactl data-version show", needed, region, version)
}

// checkCanLog returns an error for requests if the program lacks the version of the next entry.
func (b *build) checkCanLog(region metasrv.RegionID, version uint32) error {
	if b.versions.Supports(version) {
		return nil
	}
	return metasrv.ErrNotReady.With("region %s has data version %d, but the program supports %s", region, version, b.versions)
}

func (r *replica) dataVersionToLog() uint32 {
	return r.s.build.versionToLog(r.current.Load().version, r.s.node.DataVersion())
}

// lastLoggedVersion returns the data version of the last entry, or 0.
func (r *replica) lastLoggedVersion() uint32 {
	end := r.LogEnd().Seq
	if end == 0 {
		return 0
	}
	_, entries, err := r.log.Read(end-1, end, 1)
	if err != nil { // the entry is released, or its damage is found when it is applied
		return 0
	}
	return entries[0].GetDataVersion()
}

// needsVersionEntry reports whether the replica leads, and has a lower data version than new writes
// would get. Without an entry, an idle region would need the old version for ever.
func (r *replica) needsVersionEntry() bool {
	return r.dataVersionToLog() > max(1, r.current.Load().version) && r.blocked.Load() == nil && r.s.node.State(r.info.Region).Leads()
}

func (r *replica) logDataVersion() {
	if r.s.versionSlots.Acquire(r.s.stopped, 1) != nil {
		return
	}
	defer r.s.versionSlots.Release(1)
	_ = r.appendEmptyEntry(r.s.stopped) // it is repeated
}
