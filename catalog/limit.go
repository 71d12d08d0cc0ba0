package catalog

import (
	"slices"
	"strconv"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog/schema"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// LimitsMinVersion is the cluster version from which every member can divide the limits of tables.
const LimitsMinVersion = 5

// LimitsIn returns the limits in an encoded table record. 0 means no limit. An aborted or dropped
// table has no limits, and an invalid option sets none.
func LimitsIn(value []byte) Throughput {
	options := decodeOptions(value)
	return Throughput{RCUs: unitsOrZero(options[schema.OptionMaxRCUs]), WCUs: unitsOrZero(options[schema.OptionMaxWCUs])}
}

func unitsOrZero(text string) uint64 {
	if text == "" { // avoids the allocation of an error for each table
		return 0
	}
	units, err := strconv.ParseUint(text, 10, 64)
	if err != nil || units > MaxThroughput {
		return 0
	}
	return units
}

// CheckLimits returns ErrInvalidArgument or ErrClusterVersion if a table can't get the limits in
// options. value is its current encoded record, or nil. Unchanged options pass, because releases
// store them without a check. For the same reason, appliers must not call CheckLimits.
func CheckLimits(v state.View, options map[string]string, value []byte) error {
	stored := decodeOptions(value)
	for _, o := range [...]struct{ limit, reservation string }{{schema.OptionMaxRCUs, OptionRCUs}, {schema.OptionMaxWCUs, OptionWCUs}} {
		text, isSet := options[o.limit]
		before, wasSet := stored[o.limit]
		limit, reserved := unitsOrZero(text), unitsOrZero(options[o.reservation])
		field := "schema.options[" + o.limit + "]"
		switch unchanged := wasSet && text == before; {
		case !isSet, unchanged && (limit == 0 || reserved <= max(limit, unitsOrZero(stored[o.reservation]))):
		case limit == 0:
			return metasrv.InvalidArgument(field, "is %.40q, but must be a whole number of capacity units per second, from 1 to %d. "+
				"For no limit, remove the option", text, uint64(MaxThroughput))
		case limit < reserved:
			return metasrv.InvalidArgument(field, "is %d, but must not be below the %d that %s reserves", limit, reserved, o.reservation)
		case v.ClusterVersion() < LimitsMinVersion:
			return metasrv.ErrClusterVersion.With("%s needs cluster version %d: upgrade all members first", o.limit, LimitsMinVersion)
		}
	}
	return nil
}

// ChangesOnlyLimits reports whether cmd does nothing but set or remove limits.
func ChangesOnlyLimits(cmd *storagepb.ChangeTable) bool {
	return cmd.Replacement == nil && !slices.ContainsFunc(cmd.Changes, func(c *metasrvpb.TableChange) bool {
		return !schema.IsLimit(c.GetSetOption().GetKey()) && !schema.IsLimit(c.GetUnsetOption().GetKey())
	})
}

// AlterOptions stores only the options of cmd's outcome. Like AlterTable, it tells no datanode.
func AlterOptions(tx state.Tx, cmd *storagepb.ChangeTable) (*storagepb.TableResult, error) {
	change, err := PlanChange(tx, cmd)
	if err != nil {
		return nil, err
	}
	next := proto.CloneOf(change.Table.Schema)
	next.Options = change.Schema.Options
	return AlterTable(tx, &storagepb.AlterTable{TableId: change.Table.Id, ExpectedSchemaVersion: change.Table.SchemaVersion, Schema: next})
}
