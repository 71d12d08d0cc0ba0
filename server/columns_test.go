package server

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// sealedColumns is a state whose tables have columns that can't be decoded. Reading the columns
// fails.
type sealedColumns struct{ state.View }

func (v sealedColumns) Get(key string) ([]byte, bool) {
	value, ok := v.View.Get(key)
	if !ok || !strings.HasPrefix(key, catalog.TablePrefix) {
		return value, ok
	}
	var sealed []byte
	for rest := value; len(rest) > 0; {
		number, kind, n := protowire.ConsumeTag(rest)
		n += protowire.ConsumeFieldValue(number, kind, rest[n:])
		if number == 4 { // schema
			sealed = protowire.AppendBytes(protowire.AppendTag(sealed, number, kind), []byte{0xff})
		} else {
			sealed = append(sealed, rest[:n]...)
		}
		rest = rest[n:]
	}
	return sealed, true
}

// Lists of regions must not decode the columns of tables. A cluster may have millions of columns.
func TestNobodyReadsColumnsInPassing(t *testing.T) {
	m := startLeader(t, func(c *Config) { c.RepairAfter = time.Hour })
	a, b := m.addDatanode(t, 1), m.addDatanode(t, 2)
	created := m.createTable(t, "t", a, b)
	id := metasrv.TableID(created.GetTableRoutes()[0].GetTable().GetId())
	view := sealedColumns{m.node.View()}
	if _, err := catalog.GetTable(view, id); err == nil {
		t.Fatal("the columns were read")
	}

	for name, node := range map[string]uint64{"all": 0, "on a node": 1} {
		regions := m.regionsOn(t, view, node)
		e := m.services.answers.NewPage(t.Context(), 0)
		if _, err := regions.addPage(e, router.StoredBehind(view, 0)); err != nil || e.Count != 3 {
			t.Errorf("regions %s: %d, %v", name, e.Count, err)
		}
	}
	if _, err := router.Outline(view, id); err != nil {
		t.Errorf("a region's table: %v", err)
	}
}

// A list must not examine regions that its filters exclude.
func TestFiltersComeBeforeTheWork(t *testing.T) {
	m := startLeader(t)
	a := m.addDatanode(t, 1)
	m.createTable(t, "on-1", a)
	m.addDatanode(t, 2)
	regions := m.regionsOn(t, m.node.View(), 2)
	regions.problems = observed.Problems{} // using it would panic
	e := m.services.answers.NewPage(t.Context(), 0)
	if _, err := regions.addPage(e, router.StoredBehind(regions.View, 0)); err != nil || e.Count != 0 {
		t.Errorf("%d regions of a node without any, %v", e.Count, err)
	}
}

// regionsOn returns a list of the regions on a node, or of all regions if node is 0.
func (m *testMemberServer) regionsOn(t *testing.T, view state.View, node uint64) *regionList {
	t.Helper()
	cluster, err := m.services.observe(reading{View: view}, false)
	if err != nil {
		t.Fatal(err)
	}
	regions := m.services.regionList(cluster)
	regions.node = node
	return regions
}
