package batch

import metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"

// Needed is the former name of IsRequiredColumn.
//
// Deprecated: Use IsRequiredColumn.
func Needed(schema *metasrvpb.TableSchema, column *metasrvpb.Column) bool {
	return IsRequiredColumn(schema, column)
}
