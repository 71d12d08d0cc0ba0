package server

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
)

// corruptColumns is a state whose tables have columns that can't be decoded. Reading the columns
// fails.
type corruptColumns struct{ state.View }

func (v corruptColumns) Get(key string) ([]byte, bool) {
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
	view := corruptColumns{m.node.View()}
	if _, err := catalog.GetTable(view, id); err == nil {
		t.Fatal("the columns were read")
	}

	m.node.wrapView.Store(new(func(v state.View) state.View { return corruptColumns{v} }))
	for name, node := range map[string]uint64{"all": 0, "on a node": 1} {
		if resp, err := m.cluster().ListRegions(timeout(t), &metasrvpb.ListRegionsRequest{NodeId: node}); err != nil || len(resp.GetRegions()) != 3 {
			t.Errorf("regions %s: %d, %v", name, len(resp.GetRegions()), err)
		}
	}
	if _, err := router.GetWithoutColumns(view, id); err != nil {
		t.Errorf("a region's table: %v", err)
	}
}
