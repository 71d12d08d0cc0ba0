package replicated

import (
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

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
