package metasrv

import (
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/metasrv/metasrv/internal/printable"
)

// The default catalog and schema. The first metasrv leader of a cluster creates them.
const (
	DefaultCatalog = "greptime"
	DefaultSchema  = "public"
)

// MaxNameLength is the maximum length in bytes of the name of a catalog, schema, table or column.
const MaxNameLength = 255

// TableName is the full name of a table.
type TableName struct {
	Catalog, Schema, Table string
}

// String returns the name for display: catalog.schema.table.
func (n TableName) String() string { return n.Catalog + "." + n.Schema + "." + n.Table }

// Validate checks each part of n with ValidateName, and returns ErrInvalidArgument for the first
// invalid one.
func (n TableName) Validate() error {
	if err := ValidateName("catalog_name", n.Catalog); err != nil {
		return err
	}
	if err := ValidateName("schema_name", n.Schema); err != nil {
		return err
	}
	return ValidateName("table_name", n.Table)
}

// ValidateName returns ErrInvalidArgument for the given request field unless the name is valid. A
// valid name has 1 to MaxNameLength bytes of printable UTF-8, without '.' and '/'. Characters
// that were added after Unicode 15.0 don't count as printable.
func ValidateName(field, name string) error { return validateName(field, name, "./") }

// ValidateColumnName is like ValidateName, but allows dots and slashes, as in p99.9.
func ValidateColumnName(field, name string) error { return validateName(field, name, "") }

func validateName(field, name, separators string) error {
	switch {
	case name == "":
		return InvalidArgument(field, "is empty")
	case len(name) > MaxNameLength:
		return InvalidArgument(field, "has %d bytes, at most %d are allowed", len(name), MaxNameLength)
	case !utf8.ValidString(name):
		return InvalidArgument(field, "%q is not UTF-8", name)
	}
	for _, r := range name {
		if strings.ContainsRune(separators, r) || !printable.Is(r) {
			return InvalidArgument(field, "%q contains %q", name, r)
		}
	}
	return nil
}

// ParseTableName parses catalog.schema.table, schema.table or table. Missing parts are
// DefaultCatalog and DefaultSchema.
func ParseTableName(s string) (TableName, error) {
	parts := strings.Split(s, ".")
	if len(parts) > 3 {
		return TableName{}, InvalidArgument("", "%q is not the name of a table: write catalog.schema.table, schema.table or table", s)
	}
	full := slices.Concat([]string{DefaultCatalog, DefaultSchema}[:3-len(parts)], parts)
	name := TableName{Catalog: full[0], Schema: full[1], Table: full[2]}
	if err := name.Validate(); err != nil {
		return TableName{}, InvalidArgument("", "%q is not the name of a table: %v", s, err)
	}
	return name, nil
}
