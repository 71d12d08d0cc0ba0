package column

import (
	"time"

	"github.com/dolthub/go-mysql-server/sql"

	"github.com/metasrv/metasrv/router/partition"
)

// Unit is the former name of TimeResolution.
//
// Deprecated: Use TimeResolution.
func Unit(t sql.Type) time.Duration { return TimeResolution(t) }

// Partition is the former name of ToPartitionValue.
//
// Deprecated: Use ToPartitionValue.
func Partition(v any) partition.Value { return ToPartitionValue(v) }
