package catalog

import (
	"fmt"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Limits for the size of one table in the replicated state.
const (
	MaxColumns      = 4096
	MaxOptions      = 256
	MaxOptionLength = 4096    // bytes of a key or a value
	MaxTableInfo    = 1 << 20 // bytes
)

// ValidateSchema returns ErrInvalidArgument if the schema of a new table is invalid. Columns need
// names and known types. The primary key and the time index must refer to existing columns. Field
// paths in errors are prefixed with field.
func ValidateSchema(field string, schema *metasrvpb.TableSchema) error {
	if err := ValidateAlteredSchema(field, schema); err != nil {
		return err
	}
	_, err := ThroughputOf(field+".options", schema.Options)
	return err
}

// ValidateAlteredSchema is like ValidateSchema for the new schema of an existing table. It skips
// the throughput options; use ThroughputForAlter to check them.
func ValidateAlteredSchema(field string, schema *metasrvpb.TableSchema) error {
	if schema == nil {
		return metasrv.InvalidArgument(field, "is missing")
	}
	types, err := validateColumns(field+".columns", schema.Columns)
	if err != nil {
		return err
	}
	if err := validatePrimaryKey(field+".primary_key", schema.PrimaryKey, types); err != nil {
		return err
	}
	if err := validateTimeIndex(field+".time_index", schema.TimeIndex, types); err != nil {
		return err
	}
	return validateOptions(field+".options", schema.Options)
}

// validateColumns checks columns and returns a map from column name to type.
func validateColumns(field string, columns []*metasrvpb.Column) (map[string]metasrvpb.DataType, error) {
	if len(columns) == 0 || len(columns) > MaxColumns {
		return nil, metasrv.InvalidArgument(field, "has %d columns, 1 to %d are allowed", len(columns), MaxColumns)
	}
	types := make(map[string]metasrvpb.DataType, len(columns))
	for i, column := range columns {
		at := func() string { return fmt.Sprintf("%s[%d]", field, i) } // lazy: only errors need the path
		if metasrv.ValidateColumnName("", column.GetName()) != nil {
			return nil, metasrv.ValidateColumnName(at()+".name", column.GetName())
		}
		if _, ok := types[column.Name]; ok {
			return nil, metasrv.InvalidArgument(at()+".name", "%q is already the name of another column", column.Name)
		}
		if _, ok := metasrvpb.DataType_name[int32(column.Type)]; !ok || column.Type == metasrvpb.DataType_DATA_TYPE_UNSPECIFIED {
			return nil, metasrv.InvalidArgument(at()+".type", "column %q has the unknown type %d", column.Name, column.Type)
		}
		types[column.Name] = column.Type
	}
	return types, nil
}

func validatePrimaryKey(field string, key []string, types map[string]metasrvpb.DataType) error {
	seen := make(map[string]bool, len(key))
	for i, name := range key {
		at := func() string { return fmt.Sprintf("%s[%d]", field, i) }
		if _, ok := types[name]; !ok {
			return metasrv.InvalidArgument(at(), "the table has no column %q", name)
		}
		if seen[name] {
			return metasrv.InvalidArgument(at(), "column %q is listed twice", name)
		}
		seen[name] = true
	}
	return nil
}

// validateTimeIndex checks that the time index is a TIMESTAMP or INT64 column. INT64 is allowed
// because some databases store coarser timestamps as integers.
func validateTimeIndex(field, name string, types map[string]metasrvpb.DataType) error {
	if name == "" {
		return nil
	}
	switch t, ok := types[name]; {
	case !ok:
		return metasrv.InvalidArgument(field, "the table has no column %q", name)
	case t != metasrvpb.DataType_DATA_TYPE_TIMESTAMP && t != metasrvpb.DataType_DATA_TYPE_INT64:
		return metasrv.InvalidArgument(field, "column %q has type %s, but must be TIMESTAMP or INT64", name, TypeName(t))
	}
	return nil
}

func validateOptions(field string, options map[string]string) error {
	if len(options) > MaxOptions {
		return metasrv.InvalidArgument(field, "has %d entries, at most %d are allowed", len(options), MaxOptions)
	}
	//purity:allow the order of the options doesn't matter, because the error names none of them
	for key, value := range options {
		if key == "" || len(key) > MaxOptionLength || len(value) > MaxOptionLength {
			return metasrv.InvalidArgument(field, "keys must have 1 to %d bytes, and values at most %d", MaxOptionLength, MaxOptionLength)
		}
	}
	return nil
}
