package catalog

import (
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/backuplog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// ReserveForBackup is like Reserve, for a table that gets the rows of a backup. These rows depend
// on the version and the column ids of the schema, so the table keeps them.
func ReserveForBackup(tx state.Tx, cmd *storagepb.BeginTableRestore) (*storagepb.TableRecord, error) {
	table, err := reserveTable(tx, cmd.Table, schemaFromBackup)
	if err != nil {
		return nil, err
	}
	backuplog.PutRestore(tx, &storagepb.TableRestoreRecord{TableId: table.Id, Name: table.Name, Source: cmd.Source, TimeoutMs: cmd.Table.CreationTimeoutMs})
	return table, nil
}

// schemaFromBackup returns the schema of a table that is restored with s. It returns
// ErrInvalidArgument if metasrv can't have set the versions and ids of s.
func schemaFromBackup(s *metasrvpb.TableSchema) (*metasrvpb.TableSchema, error) {
	if s.GetVersion() == 0 {
		return unversioned(s), nil
	}
	if s.MinVersion > s.Version || max(s.Version, s.LastColumnId) > maxReportedNumber {
		return nil, metasrv.InvalidArgument("schema", "has implausible versions")
	}
	if err := checkColumnIDs(s); err != nil {
		return nil, err
	}
	s = proto.CloneOf(s)
	s.MinRouteVersion = 0 // the routes of the new table begin at version 1
	return s, nil
}
