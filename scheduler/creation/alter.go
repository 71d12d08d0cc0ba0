package creation

import (
	"context"
	"errors"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// ReserveThroughput sets aside the additional throughput that a table's new schema requests, on
// each of the table's datanodes. It returns ErrTooFewDatanodes if a datanode lacks the capacity;
// datanodes of unknown capacity always pass. It returns ErrInvalidArgument if the schema introduces
// an invalid throughput option.
//
// The caller must call done, as described for Plan. Until then, other tables can't reserve that
// capacity.
func (l *Loop) ReserveThroughput(ctx context.Context, id metasrv.TableID, schema *metasrvpb.TableSchema) (done func(revision uint64), err error) {
	view := l.View()
	stored := catalog.TableValue(view, id)
	wanted, err := catalog.ThroughputForAlter("schema.options", schema.GetOptions(), stored)
	if err != nil {
		return nil, err
	}
	if err := catalog.CheckOptions(view, schema.GetOptions(), stored); err != nil {
		return nil, err
	}
	nothing := func(uint64) {}
	reserved := catalog.ThroughputIn(stored)
	if wanted.RCUs <= reserved.RCUs && wanted.WCUs <= reserved.WCUs {
		return nothing, nil
	}
	route, err := router.Route(view, id)
	if errors.Is(err, metasrv.ErrTableNotFound) {
		return nothing, nil // the command will fail with that error
	}
	if err != nil {
		return nil, err
	}
	before, after := reserved.PerRegion(len(route.Regions)), wanted.PerRegion(len(route.Regions))
	extra := catalog.Throughput{RCUs: max(before.RCUs, after.RCUs) - before.RCUs, WCUs: max(before.WCUs, after.WCUs) - before.WCUs}
	count := observed.Counts{}
	for _, region := range route.Regions {
		for _, r := range region.Replicas {
			count.Add(observed.Counts{r.NodeId: {Reserved: extra}})
		}
	}
	return l.placer.place(ctx, view, l.Term, func(c *candidateCache) (observed.Counts, error) {
		for i := range c.loads {
			if err := checkExtraReservation(&c.loads[i], count[uint64(c.loads[i].ID)].Reserved); err != nil {
				return nil, err
			}
		}
		return count, nil
	})
}

// checkExtraReservation returns ErrTooFewDatanodes if the additional reservation would exceed n's
// capacity. It ignores n's current load, to avoid counting the table's own load twice. A node of
// unknown capacity always passes, although it can't guarantee the reservation.
func checkExtraReservation(n *scheduler.NodeLoad, extra catalog.Throughput) error {
	for _, kind := range []struct {
		unit                      string
		extra, reserved, capacity uint64
	}{
		{"RCU", extra.RCUs, n.ReservedRCUs, n.RCUsPerSecond}, {"WCU", extra.WCUs, n.ReservedWCUs, n.WCUsPerSecond},
	} {
		if kind.extra > 0 && kind.capacity > 0 && kind.reserved+kind.extra > kind.capacity {
			return metasrv.ErrTooFewDatanodes.With("node %d has not enough capacity left: the table needs %d %s/s more there, and %d of %d are free",
				n.ID, kind.extra, kind.unit, kind.capacity-min(kind.capacity, kind.reserved), kind.capacity)
		}
	}
	return nil
}
