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

// Reserve checks that the datanodes of a table have enough capacity left for what a new schema of
// the table reserves. It returns ErrTooFewDatanodes if one of them has not. Datanodes that report
// no capacity don't count. Reserve returns ErrInvalidArgument if the schema has a new invalid
// value.
//
// The caller must call done as after Plan. Until then, other tables can't reserve that capacity.
func (l *Loop) Reserve(ctx context.Context, id metasrv.TableID, schema *metasrvpb.TableSchema) (done func(revision uint64), err error) {
	view := l.View()
	stored := catalog.TableValue(view, id)
	wanted, err := catalog.ThroughputAfter("schema.options", schema.GetOptions(), stored)
	if err != nil {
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
	before, after := reserved.ForEach(len(route.Regions)), wanted.ForEach(len(route.Regions))
	more := catalog.Throughput{RCUs: max(before.RCUs, after.RCUs) - before.RCUs, WCUs: max(before.WCUs, after.WCUs) - before.WCUs}
	count := observed.Counts{}
	for _, region := range route.Regions {
		for _, r := range region.Replicas {
			count.Add(observed.Counts{r.NodeId: {Reserved: more}})
		}
	}
	return l.placer.place(ctx, view, l.Term, func(c *candidates) (observed.Counts, error) {
		for i := range c.loads {
			if err := checkExtraReservation(&c.loads[i], count[uint64(c.loads[i].ID)].Reserved); err != nil {
				return nil, err
			}
		}
		return count, nil
	})
}

// checkExtraReservation returns ErrTooFewDatanodes if the tables on a node can't reserve more. The
// node's current load doesn't count, because the load of the table is a part of it. A node that
// reports no capacity admits everything, but can't keep the reservation.
func checkExtraReservation(n *scheduler.NodeLoad, more catalog.Throughput) error {
	for _, kind := range []struct {
		unit                     string
		more, reserved, capacity uint64
	}{
		{"RCU", more.RCUs, n.ReservedRCUs, n.RCUsPerSecond}, {"WCU", more.WCUs, n.ReservedWCUs, n.WCUsPerSecond},
	} {
		if kind.more > 0 && kind.capacity > 0 && kind.reserved+kind.more > kind.capacity {
			return metasrv.ErrTooFewDatanodes.With("node %d has not enough capacity left: the table needs %d %s/s more there, and %d of %d are free",
				n.ID, kind.more, kind.unit, kind.capacity-min(kind.capacity, kind.reserved), kind.capacity)
		}
	}
	return nil
}
