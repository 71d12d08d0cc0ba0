package engine

import (
	"cmp"

	"github.com/metasrv/metasrv"
)

// The defaults of StatementLimits.
const (
	DefaultMaxBytes = 1 << 30
	DefaultMaxDepth = 100_000
)

const (
	// minPacketBytes is the lowest max_allowed_packet of MySQL. DefaultMaxBytes is the highest.
	minPacketBytes = 1 << 10
	// maxSafeDepth keeps the stack of a statement below maxStackBytes.
	maxSafeDepth = 125_000
	// maxStackBytes is the largest stack that Go can be set to allow.
	maxStackBytes = 1 << 30
	// minMemory leaves headroom above the heap of an idle frontend.
	minMemory = 32 << 20
)

// StatementLimits bounds SQL statements. A field that is 0 has its default.
type StatementLimits struct {
	// MaxBytes limits the text of a statement, and the parameters of a prepared statement.
	MaxBytes int64
	// MaxDepth limits the levels of a statement's syntax tree.
	MaxDepth int
	// MaxMemory is the size of the live heap in bytes above which large statements are refused. The
	// default is half of the memory that the process may use.
	MaxMemory int64
}

func (l StatementLimits) withDefaults() StatementLimits {
	return StatementLimits{cmp.Or(l.MaxBytes, DefaultMaxBytes), cmp.Or(l.MaxDepth, DefaultMaxDepth), l.MaxMemory}
}

// Validate returns an ErrInvalidArgument that names the flag of the first invalid field.
func (l StatementLimits) Validate() error {
	switch l = l.withDefaults(); {
	case l.MaxBytes < minPacketBytes || l.MaxBytes > DefaultMaxBytes:
		return metasrv.InvalidArgument("max-sql-size", "%d bytes is not between 1KiB and 1GiB", l.MaxBytes)
	case l.MaxDepth < 1 || l.MaxDepth > maxSafeDepth:
		return metasrv.InvalidArgument("max-sql-depth", "%d is not between 1 and %d", l.MaxDepth, maxSafeDepth)
	case l.MaxMemory != 0 && l.MaxMemory < minMemory:
		return metasrv.InvalidArgument("max-sql-memory", "%d bytes is less than 32MiB", l.MaxMemory)
	}
	return nil
}
