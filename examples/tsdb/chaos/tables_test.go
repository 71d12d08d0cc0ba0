package main

import (
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestTruncatedHistory(t *testing.T) {
	h := &truncatedHistory{appendHistory: &appendHistory{}}
	write := func() { h.acknowledge(h.recordSent(1), 1) }
	read := func(found ...int) error {
		_, verify := h.beginRead(0)
		return verify(found)
	}
	write()
	check(t, "before a truncation", read(), "are not there")
	_, overtaken := h.beginRead(0)
	h.beginTruncation()(false)
	check(t, "a read across a truncation", overtaken(nil), "")
	check(t, "an unknown outcome", read(1), "")
	end := h.beginTruncation()
	write()
	check(t, "during a truncation", read(), "")
	end(true)
	write()
	check(t, "with the concurrent row", read(2, 3), "")
	check(t, "without the concurrent row", read(3), "")
	check(t, "with the earlier row", read(1, 3), "has survived")
	check(t, "without the later row", read(2), "are not there")
}

func TestRouteHistory(t *testing.T) {
	h := newRouteHistory()
	record := func(partitions uint32, ids ...uint64) error {
		m := &metasrvpb.TableRoute{Table: &metasrvpb.Table{
			TableName: tableName("events"), Schema: &metasrvpb.TableSchema{Columns: []*metasrvpb.Column{{Name: "k", Type: metasrvpb.DataType_DATA_TYPE_INT64}}},
			PartitionRule: &metasrvpb.PartitionRule{Rule: &metasrvpb.PartitionRule_Hash{Hash: &metasrvpb.HashRule{Columns: []string{"k"}, Partitions: partitions}}},
		}}
		for i, id := range ids {
			m.RegionRoutes = append(m.RegionRoutes, &metasrvpb.RegionRoute{Region: &metasrvpb.Region{Id: id, PartitionNumber: uint32(i)}})
		}
		return h.record(m, []*metasrvpb.Peer{{Id: 1}})
	}
	acks := func(regions ...uint64) error {
		var lines []journalLine
		for i, region := range regions {
			lines = append(lines, journalLine{kind: "ack", region: region, at: time.Unix(int64(i), 0)})
		}
		return h.checkSuccession([][]journalLine{lines})
	}
	check(t, "the first route", record(1, 1), "")
	check(t, "a split", record(2, 2, 3), "")
	check(t, "a rule without its regions", record(4, 2, 3), "a rule for 4 partitions")
	check(t, "a number again", record(1, 2), "had the keys")
	check(t, "targets after their source", acks(1, 3, 2, 3), "")
	check(t, "a source after its target", acks(1, 3, 1), "its successor 3")
}

func TestColumnHistory(t *testing.T) {
	h := columnHistory{marks: map[uint64]string{}}
	observe := func(extra ...*metasrvpb.Column) error {
		return h.observe(&metasrvpb.TableSchema{Columns: append(make([]*metasrvpb.Column, fixedColumns), extra...)})
	}
	check(t, "added", observe(&metasrvpb.Column{Id: 4, Comment: "<1>"}), "")
	check(t, "lost", observe(), "has vanished")
	h.dropping = true
	check(t, "dropped", observe(), "")
	check(t, "an id again", observe(&metasrvpb.Column{Id: 4, Comment: "<2>"}), "is used by <2>")
	check(t, "added again", observe(&metasrvpb.Column{Id: 5, Comment: "<2>"}), "")
	check(t, "its own value", h.check([]string{"<2>"}), "")
	check(t, "an old value", h.check([]string{"<1>"}), "has the values")
	h.written = true
	check(t, "lost values", h.check([]string{"<2>"}), "has the values")
}

func TestRefusals(t *testing.T) {
	for err, violates := range map[error]bool{
		nil: true, metasrv.ErrNodeLacksAbility.With("somebody"): true,
		metasrv.ErrNodeLacksAbility.With("datanode 2 at a:1"): false, metasrv.ErrNotReady: false,
	} {
		c, _ := newIdleRun(t, config{oldDatanodes: "tsdb"})
		if c.checkRefusal(err, true); c.hasViolations() != violates {
			t.Errorf("%v: violation is %t", err, !violates)
		}
	}
}
