package catalog

import (
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// SetPartitionRule stores table with another rule. The caller changes the regions in the same
// command.
func SetPartitionRule(tx state.Tx, table *storagepb.TableRecord, rule *metasrvpb.PartitionRule) {
	table.PartitionRule = rule
	putTable(tx, table)
}
