package creation

import (
	"context"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Reserve is the former name of ReserveThroughput.
//
// Deprecated: Use ReserveThroughput.
func (l *Loop) Reserve(ctx context.Context, id metasrv.TableID, schema *metasrvpb.TableSchema) (done func(revision uint64), err error) {
	return l.ReserveThroughput(ctx, id, schema)
}
