package client

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog/schema"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// TableLimiter enforces a datanode's shares of the throughput limits of tables. Heartbeats report
// its demand, and bring new shares. It keeps the last shares while metasrv is down.
//
// Use it only for the requests of clients: never for replication, copies or splits. It is safe for
// concurrent use. A nil TableLimiter admits everything.
type TableLimiter struct {
	// tables is replaced as a whole, so that tables without limits need no lock.
	tables atomic.Pointer[map[metasrv.TableID]tableBuckets]

	mu         sync.Mutex
	reportedAt time.Time
	// refusals has what a frontend has refused since reportedAt.
	refusals map[metasrv.TableID]*metasrvpb.TableDemand
}

type tableBuckets struct{ reads, writes *tableBucket }

// EnforceLimits returns the node's TableLimiter. From the first call on, heartbeats with c as
// HeartbeatConfig.Units tell metasrv that the node enforces limits.
func (c *UnitCounter) EnforceLimits() *TableLimiter {
	c.limiter.CompareAndSwap(nil, &TableLimiter{})
	return c.limiter.Load()
}

// tableLimiter returns the result of EnforceLimits, or nil. c may be nil.
func (c *UnitCounter) tableLimiter() *TableLimiter {
	if c == nil {
		return nil
	}
	return c.limiter.Load()
}

// AdmitRead returns a ThrottledError if a read must be refused. ReplicaCounter.Read charges it.
func (l *TableLimiter) AdmitRead(region metasrv.RegionID) error {
	return l.current()[region.Table()].reads.admit(0)
}

// AdmitWrite charges a write, or returns a ThrottledError. Call it on the region leader, before
// anything is stored. If the size is known only afterwards, pass 0, and call ChargeWrite then.
func (l *TableLimiter) AdmitWrite(region metasrv.RegionID, bytes int) error {
	b := l.current()[region.Table()].writes
	if bytes == 0 {
		return b.admit(0)
	}
	return b.admit(bytesToUnits(bytes, writeUnitBytes))
}

// ChargeWrite charges a write that was admitted without its size.
func (l *TableLimiter) ChargeWrite(region metasrv.RegionID, bytes int) {
	l.current()[region.Table()].writes.charge(bytesToUnits(bytes, writeUnitBytes))
}

// CountUnsentReads adds the Route.unsent_requests of a read to the demand, as refused requests.
func (l *TableLimiter) CountUnsentReads(region metasrv.RegionID, requests uint32) {
	l.current()[region.Table()].reads.countUnsent(requests)
}

// CountUnsentWrites is CountUnsentReads for a write.
func (l *TableLimiter) CountUnsentWrites(region metasrv.RegionID, requests uint32) {
	l.current()[region.Table()].writes.countUnsent(requests)
}

// CountRefusedRead is for a frontend that refuses a read of a throttled table without asking a
// datanode. The refusal shows in the table's metrics as one capacity unit, and changes no share.
func (l *TableLimiter) CountRefusedRead(table metasrv.TableID) {
	l.countRefusal(table, (*metasrvpb.TableDemand).GetReads, 1)
}

// CountRefusedWrite is CountRefusedRead for a write of the given size.
func (l *TableLimiter) CountRefusedWrite(table metasrv.TableID, bytes int) {
	l.countRefusal(table, (*metasrvpb.TableDemand).GetWrites, bytesToUnits(bytes, writeUnitBytes))
}

func (l *TableLimiter) countRefusal(table metasrv.TableID, kind func(*metasrvpb.TableDemand) *metasrvpb.Demand, units uint64) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.refusals == nil {
		l.refusals = map[metasrv.TableID]*metasrvpb.TableDemand{}
	}
	if l.refusals[table] == nil {
		l.refusals[table] = &metasrvpb.TableDemand{TableId: uint64(table), Reads: &metasrvpb.Demand{}, Writes: &metasrvpb.Demand{}}
	}
	demand := kind(l.refusals[table])
	demand.RefusedRequests++
	demand.RefusedUnits += units
}

func (l *TableLimiter) current() map[metasrv.TableID]tableBuckets {
	if l == nil {
		return nil
	}
	if tables := l.tables.Load(); tables != nil {
		return *tables
	}
	return nil
}

// setShares replaces all shares, unless shares is nil.
func (l *TableLimiter) setShares(shares *metasrvpb.LimitShares) {
	if l == nil || shares == nil {
		return
	}
	old, next := l.current(), make(map[metasrv.TableID]tableBuckets, len(shares.Tables))
	for _, t := range shares.Tables {
		id := metasrv.TableID(t.TableId)
		next[id] = tableBuckets{old[id].reads.withShare(schema.OptionMaxRCUs, t.Reads), old[id].writes.withShare(schema.OptionMaxWCUs, t.Writes)}
	}
	l.tables.Store(&next)
}

// drainDemand returns the demand since its previous call.
func (l *TableLimiter) drainDemand() *metasrvpb.DemandReport {
	if l == nil {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	report, tables, now := &metasrvpb.DemandReport{}, l.current(), time.Now()
	if len(tables)+len(l.refusals) > 0 {
		report.IntervalMs = uint64(max(1, now.Sub(l.reportedAt).Milliseconds()))
	}
	report.Tables = slices.Collect(maps.Values(l.refusals))
	l.reportedAt, l.refusals = now, nil
	for id, t := range tables {
		if reads, writes := t.reads.drainDemand(), t.writes.drainDemand(); reads != nil || writes != nil {
			report.Tables = append(report.Tables, &metasrvpb.TableDemand{TableId: uint64(id), Reads: reads, Writes: writes})
		}
	}
	return report
}
