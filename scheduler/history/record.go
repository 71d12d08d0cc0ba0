package history

import (
	"context"
	"encoding/binary"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/scheduler/load"
)

const (
	// recordNodes and recordBytes limit a record, so that members can send it as one message.
	recordNodes = 10_000
	recordBytes = 256 << 10
)

// unknown stands for the load of a node that has no replicas or sent no reports, in
// WindowEnd.node_loads.
const unknown = -1

// write adds a record of this term to the store.
func (l *Loop) write(r *peerpb.LoadRecord) {
	l.written++
	r.Number = l.number<<32 | l.written
	l.apply(r)
}

// recordMinute records the minute that ended at a time. taken is the time in which the nodes have
// served the units.
func (l *Loop) recordMinute(at int64, served []heartbeat.NodeUnits, taken time.Duration) {
	m := &peerpb.MinuteLoads{RegionLoads: l.samples.take()}
	for _, id := range l.samples.regions {
		m.RegionIds = append(m.RegionIds, uint64(id))
	}
	for _, s := range served {
		if len(m.NodeIds) == recordNodes {
			l.write(&peerpb.LoadRecord{End: at, Part: &peerpb.LoadRecord_Minute{Minute: m}})
			m = &peerpb.MinuteLoads{}
		}
		mean := perSecond(float64(s.RCUs), float64(s.WCUs), taken)
		m.NodeIds = append(m.NodeIds, uint64(s.Node))
		m.NodeLoads = append(m.NodeLoads, mean.Read, mean.Write, float32(s.Peak.RCUs), float32(s.Peak.WCUs))
	}
	if len(m.NodeIds)+len(m.RegionIds) > 0 {
		l.write(&peerpb.LoadRecord{End: at, Part: &peerpb.LoadRecord_Minute{Minute: m}})
	}
}

// recordRegions records the load.Window that ended at a time. taken is the time in which the
// regions have served the units.
func (l *Loop) recordRegions(ctx context.Context, at int64, tables map[metasrv.TableID][]served, taken time.Duration) {
	part := &peerpb.TableLoads{}
	for id, regions := range tables {
		if ctx.Err() != nil {
			return
		}
		part.TableIds = append(part.TableIds, uint64(id))
		part.Regions = append(part.Regions, uint32(len(regions)))
		for _, r := range regions {
			p := load.Unknown
			if r.reported {
				p = load.Pack(perSecond(r.rcus, r.wcus, taken))
			}
			part.Loads = binary.LittleEndian.AppendUint32(part.Loads, uint32(p))
		}
		if len(part.Loads)+10*len(part.TableIds) >= recordBytes {
			l.write(&peerpb.LoadRecord{End: at, Part: &peerpb.LoadRecord_Tables{Tables: part}})
			part = &peerpb.TableLoads{}
		}
	}
	if len(part.TableIds) > 0 {
		l.write(&peerpb.LoadRecord{End: at, Part: &peerpb.LoadRecord_Tables{Tables: part}})
	}
}

// endWindow follows recordRegions.
func (l *Loop) endWindow(at int64, registered []registeredNode, taken time.Duration) {
	end := &peerpb.WindowEnd{}
	for _, n := range registered {
		id := uint64(n.Node)
		end.NodeIds = append(end.NodeIds, id)
		if l.filled != nil && !l.filled[id] {
			end.EmptiedNodeIds = append(end.EmptiedNodeIds, id)
		}
		if l.length < load.Window {
			mean := load.Load{Read: unknown, Write: unknown}
			if n.reported {
				mean = perSecond(float64(n.RCUs), float64(n.WCUs), taken)
			}
			end.NodeLoads = append(end.NodeLoads, mean.Read, mean.Write)
		}
	}
	l.filled = nil
	l.write(&peerpb.LoadRecord{End: at, Part: &peerpb.LoadRecord_WindowEnd{WindowEnd: end}})
}

func perSecond(rcus, wcus float64, in time.Duration) load.Load {
	return load.Load{Read: float32(rcus / in.Seconds()), Write: float32(wcus / in.Seconds())}
}
