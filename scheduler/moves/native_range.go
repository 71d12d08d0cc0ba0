package moves

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router/partition"
)

// checkNativeRanges refuses a split key that an operator has given, if its columns can't hold it.
// Such a bound leaves a region empty for ever, and the database can't read its own definition.
func checkNativeRanges(v state.View, rep *storagepb.Repartition) error {
	table, err := catalog.GetTable(v, metasrv.TableID(rep.TableId))
	for _, column := range table.GetSchema().GetColumns() {
		if i := slices.Index(rep.Columns, column.Name); i >= 0 && !fitsNativeType(rep.At.Values[i], column.NativeType) {
			return metasrv.InvalidArgument("at", "%s is outside the range of column %q, which has type %s",
				partition.FormatBound(&metasrvpb.RangeBound{Values: rep.At.Values[i : i+1]}), column.Name, column.NativeType)
		}
	}
	return err
}

// fitsNativeType returns false if native is a type of MySQL that can't hold v.
func fitsNativeType(v *metasrvpb.Value, native string) bool {
	var name string
	var length int
	_, _ = fmt.Sscan(strings.NewReplacer("(", " ", ")", " ").Replace(strings.ToLower(native)), &name, &length) // both are optional
	if bits := map[string]int{"tinyint": 8, "smallint": 16, "mediumint": 24, "int": 32}[name]; bits > 0 {
		limit := int64(1) << (bits - 1)
		return -limit <= v.GetInt64Value() && v.GetInt64Value() < limit && v.GetUint64Value() < 1<<bits
	}
	switch name {
	case "float":
		return math.Abs(v.GetFloat64Value()) <= math.MaxFloat32
	case "double":
		return math.Abs(v.GetFloat64Value()) <= math.MaxFloat64
	case "varchar", "varbinary":
		return length == 0 || utf8.RuneCountInString(v.GetStringValue())+len(v.GetBytesValue()) <= length
	case "date":
		return v.GetTimestampValue()%int64(24*time.Hour) == 0
	case "timestamp":
		return v.GetTimestampValue() >= 0 && v.GetTimestampValue()/int64(time.Second) <= math.MaxInt32
	}
	return true
}
