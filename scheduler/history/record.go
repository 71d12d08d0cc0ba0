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
	// maxRecordNodes and maxRecordBytes keep each LoadRecord small enough to send in one message.
	maxRecordNodes = 10_000
	maxRecordBytes = 256 << 10
)

// unknownLoad is the sentinel in WindowEnd.node_loads for a node without replicas or heartbeats.
const unknownLoad = -1

// writeRecord assigns r the next sequence number of this term and applies it to the store.
func (l *Loop) writeRecord(r *peerpb.LoadRecord) {
	l.recordCount++
	r.Number = l.termNumber<<32 | l.recordCount
	l.apply(r)
}

// recordMinute writes the node and busy-region loads for the minute ending at the given Unix time.
// elapsed is the period over which served was accumulated.
func (l *Loop) recordMinute(at int64, served []heartbeat.NodeUnits, elapsed time.Duration) {
	m := &peerpb.MinuteLoads{RegionLoads: l.sampler.flush(), RegionIds: make([]uint64, 0, len(l.sampler.regions))}
	for _, id := range l.sampler.regions {
		m.RegionIds = append(m.RegionIds, uint64(id))
	}
	for _, s := range served {
		if len(m.NodeIds) == maxRecordNodes {
			l.writeRecord(&peerpb.LoadRecord{End: at, Part: &peerpb.LoadRecord_Minute{Minute: m}})
			m = &peerpb.MinuteLoads{}
		}
		mean := loadPerSecond(float64(s.RCUs), float64(s.WCUs), elapsed)
		m.NodeIds = append(m.NodeIds, uint64(s.Node))
		m.NodeLoads = append(m.NodeLoads, mean.Read, mean.Write, float32(s.Peak.RCUs), float32(s.Peak.WCUs))
	}
	if len(m.NodeIds)+len(m.RegionIds) > 0 {
		l.writeRecord(&peerpb.LoadRecord{End: at, Part: &peerpb.LoadRecord_Minute{Minute: m}})
	}
}

// recordRegions writes all region loads for the window ending at the given Unix time. elapsed is
// the period over which the counts in tables were accumulated.
func (l *Loop) recordRegions(ctx context.Context, at int64, tables map[metasrv.TableID]tableLoadCounters, elapsed time.Duration) {
	part, size := &peerpb.TableLoads{}, 0
	for id, t := range tables {
		if ctx.Err() != nil {
			return
		}
		size += 10 + packedLoadBytes*len(t.regions)
		if t.index.IsSequential() {
			part.TableIds = append(part.TableIds, uint64(id))
			part.Regions = append(part.Regions, uint32(len(t.regions)))
			part.Loads = t.appendLoads(part.Loads, elapsed)
		} else {
			part.SparseTables = append(part.SparseTables, &peerpb.SparseTableLoads{
				TableId: uint64(id), RegionNumbers: t.index.Numbers(), Loads: t.appendLoads(nil, elapsed), Origins: t.origins,
			})
			size += binary.MaxVarintLen32 * (len(t.regions) + 4*len(t.origins))
		}
		if size >= maxRecordBytes {
			l.writeRecord(&peerpb.LoadRecord{End: at, Part: &peerpb.LoadRecord_Tables{Tables: part}})
			part, size = &peerpb.TableLoads{}, 0
		}
	}
	if size > 0 {
		l.writeRecord(&peerpb.LoadRecord{End: at, Part: &peerpb.LoadRecord_Tables{Tables: part}})
	}
}

// appendLoads appends the mean load of each region as a load.Packed.
func (t tableLoadCounters) appendLoads(b []byte, elapsed time.Duration) []byte {
	for _, r := range t.regions {
		p := load.Unknown
		if r.reported {
			p = load.Pack(loadPerSecond(r.rcus, r.wcus, elapsed))
		}
		b = binary.LittleEndian.AppendUint32(b, uint32(p))
	}
	return b
}

// endWindow writes the WindowEnd record that completes a load window. Call it after recordRegions.
func (l *Loop) endWindow(at int64, registered []nodeLoadCounter, elapsed time.Duration) {
	end := &peerpb.WindowEnd{}
	for _, n := range registered {
		id := uint64(n.Node)
		end.NodeIds = append(end.NodeIds, id)
		if l.nonEmptyNodes != nil && !l.nonEmptyNodes[id] {
			end.EmptiedNodeIds = append(end.EmptiedNodeIds, id)
		}
		if l.windowSeconds < load.Window {
			mean := load.Load{Read: unknownLoad, Write: unknownLoad}
			if n.reported {
				mean = loadPerSecond(float64(n.RCUs), float64(n.WCUs), elapsed)
			}
			end.NodeLoads = append(end.NodeLoads, mean.Read, mean.Write)
		}
	}
	l.nonEmptyNodes = nil
	l.writeRecord(&peerpb.LoadRecord{End: at, Part: &peerpb.LoadRecord_WindowEnd{WindowEnd: end}})
}

func loadPerSecond(rcus, wcus float64, in time.Duration) load.Load {
	return load.Load{Read: float32(rcus / in.Seconds()), Write: float32(wcus / in.Seconds())}
}
