package router_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/internal/devtools/seed/property"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
)

// nodeRecords gives an Encoder access to the nodes of the fixture. A node gets a new address with
// each registration.
func nodeRecords() router.NodeRecords {
	return router.NodeRecords{
		Value: func(v state.View, id metasrv.NodeID) []byte {
			value, _ := v.Get(nodeKey(uint64(id)))
			return value
		},
		Address: func(value []byte) string {
			node := &storagepb.NodeRecord{}
			if err := state.Decode(value, node); err != nil {
				panic(err)
			}
			return fmt.Sprintf("node.%d:4001", node.Incarnation)
		},
	}
}

// plain returns the bytes that Encode must return, made with a Builder.
func plain(v state.View, names []*metasrvpb.TableName, ids []uint64) ([]byte, error) {
	nodes := nodeRecords()
	b := router.NewBuilder(func(id metasrv.NodeID) string {
		if value := nodes.Value(v, id); value != nil {
			return nodes.Address(value)
		}
		return ""
	})
	resp := &metasrvpb.RouteResponse{}
	var named []uint64
	add := func(record router.Record, err error) error {
		if err == nil && !slices.Contains(named, record.Table.Id) {
			named = append(named, record.Table.Id)
			resp.TableRoutes = append(resp.TableRoutes, b.Add(record))
		}
		return err
	}
	for _, name := range names {
		if err := add(router.Find(v, catalog.NameOf(name))); err != nil {
			return nil, err
		}
	}
	named = nil
	for _, id := range ids {
		if err := add(router.Get(v, metasrv.TableID(id))); err != nil {
			return nil, err
		}
	}
	resp.Peers = b.Peers()
	return state.Encode(resp), nil
}

// An Encoder always gives the response that belongs to the requested state, whatever happened to
// tables and nodes and whatever it has cached.
func TestEncoderMatchesState(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		c := clusterFor(t)
		e := router.NewEncoder(nodeRecords(), rapid.SampledFrom([]int{0, 4 << 10, 1 << 20}).Draw(t, "bytes"))
		views := []state.View{c.View()}
		change := func(f func(*rapid.T)) func(*rapid.T) {
			return func(t *rapid.T) {
				f(t)
				views = append(views, c.View())
			}
		}
		try := func(kind storagepb.CommandKind, payload func(*rapid.T) *storagepb.DropTable) func(*rapid.T) {
			return change(func(t *rapid.T) { _, _ = c.propose(kind, payload(t)) })
		}
		t.Repeat(map[string]func(*rapid.T){
			"create": change(func(t *rapid.T) {
				on := rapid.SliceOfNDistinct(rapid.Uint64Range(1, 4), 1, 3, rapid.ID).Draw(t, "on")
				cmd := c.plan(fewNames(t), rapid.IntRange(1, 4).Draw(t, "regions"), on...)
				cmd.Commit = rapid.IntRange(0, 3).Draw(t, "commit") > 0
				_, _ = c.propose(createTable, cmd)
			}),
			"drop": try(dropTable, func(t *rapid.T) *storagepb.DropTable { return dropInstruction(fewNames(t)) }),
			"rename": change(func(t *rapid.T) {
				_, _ = c.propose(renameTable, &storagepb.RenameTable{Name: tableName(fewNames(t)), NewTableName: fewNames(t)})
			}),
			"register":   change(func(t *rapid.T) { c.register(rapid.Uint64Range(1, 4).Draw(t, "node")) }),
			"unregister": change(func(t *rapid.T) { c.unregister(rapid.Uint64Range(1, 4).Draw(t, "node")) }),
			"": func(t *rapid.T) {
				v := views[len(views)-1-rapid.IntRange(0, min(3, len(views)-1)).Draw(t, "ago")]
				names := rapid.SliceOfN(rapid.Map(rapid.Custom(fewNames), tableName), 0, 3).Draw(t, "names")
				ids := rapid.SliceOfN(rapid.Uint64Range(1024, 1030), 0, 3).Draw(t, "ids")
				got, gotErr := e.Encode(v, names, ids)
				want, wantErr := plain(v, names, ids)
				if fmt.Sprint(gotErr) != fmt.Sprint(wantErr) || !bytes.Equal(got, want) {
					t.Fatalf("Encode(%v, %v) = %x, %v\nwant %x, %v", names, ids, got, gotErr, want, wantErr)
				}
			},
		})
	})
}

// The routes of any stored tables are encoded as a Builder makes them. Only PUBLIC tables have one,
// and a quarantine doesn't matter.
func TestStoredRoutesAreEncodedAsBuilt(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		stored := map[string][]byte{}
		if rapid.Bool().Draw(t, "quarantined") {
			stored[machine.SystemPrefix+"cluster"] = state.Encode(&storagepb.ClusterRecord{Quarantine: &storagepb.Quarantine{Origin: "a test"}})
		}
		var ids []uint64
		for i := range rapid.IntRange(1, 5).Draw(t, "tables") {
			r, id := drawRecord(t), uint64(1024+i)
			r.Table.Id, r.Route.TableId = id, id
			r.Table.SchemaVersion, r.Table.CreatedAtMs = rapid.Uint64Max(300).Draw(t, "schema version"), rapid.Int64().Draw(t, "created")
			r.Table.TableInfo = rapid.SliceOf(rapid.Byte()).Draw(t, "info")
			stored[state.IDKey(catalog.TablePrefix, id)] = state.Encode(r.Table)
			if rapid.IntRange(0, 9).Draw(t, "has a route") > 0 {
				stored[state.IDKey(router.RoutePrefix, id)] = state.Encode(r.Route)
			}
			if r.Table.State == public || rapid.IntRange(0, 9).Draw(t, "asked for") == 0 {
				ids = append(ids, id)
			}
		}
		v := machine.NewView(machine.Position{}, maps.All(stored))
		e := router.NewEncoder(nodeRecords(), 1<<20)
		want, wantErr := plain(v, nil, ids)
		for _, from := range []string{"the state", "the cache"} {
			got, err := e.Encode(v, nil, ids)
			if fmt.Sprint(err) != fmt.Sprint(wantErr) || !bytes.Equal(got, want) {
				t.Fatalf("Encode from %s = %x, %v\nwant %x, %v", from, got, err, want, wantErr)
			}
		}
	})
}

// A request may name a table several times, but the response has it once. A response that is too
// large is refused.
func TestResponsesAreBounded(t *testing.T) {
	c := clusterFor(t)
	c.register(1)
	cmd := c.plan("t", 100, 1)
	cmd.Commit = true
	table := c.must(createTable, cmd).Table
	e := router.NewEncoder(nodeRecords(), 1<<20)
	once, err := e.Encode(c.View(), []*metasrvpb.TableName{table.Name}, nil)
	if err != nil {
		t.Fatal(err)
	}
	names, ids := slices.Repeat([]*metasrvpb.TableName{table.Name}, 5000), slices.Repeat([]uint64{table.Id}, 200_000)
	if got, err := e.Encode(c.View(), names, ids); err != nil || len(got) > 2*len(once) {
		t.Errorf("the response to a repeated name and a repeated id has %d bytes, %v; the table has %d", len(got), err, len(once))
	}
	large := errors.New("too large")
	refuse := func(size int) error {
		if size > len(once)/2 {
			return large
		}
		return nil
	}
	if _, err := e.EncodeWithin(t.Context(), c.View(), nil, ids, refuse); !errors.Is(err, large) {
		t.Errorf("a response above its limit: %v", err)
	}
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := e.EncodeWithin(gone, c.View(), nil, ids, func(int) error { return nil }); !errors.Is(err, context.Canceled) {
		t.Errorf("a response that nobody waits for: %v", err)
	}
}

func fewNames(t *rapid.T) string { return rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "name") }

// BenchmarkEncode requests the routes of 100 tables with 10 regions each on 10 nodes. Nothing
// changes during the benchmark.
func BenchmarkEncode(b *testing.B) {
	c := clusterFor(b)
	for id := range uint64(10) {
		c.register(id + 1)
	}
	var names []*metasrvpb.TableName
	for i := range 100 {
		cmd := c.plan(fmt.Sprintf("t%d", i), 10, uint64(i%10)+1, uint64(i+1)%10+1, uint64(i+5)%10+1)
		cmd.Commit = true
		names = append(names, c.must(createTable, cmd).Table.Name)
	}
	e := router.NewEncoder(nodeRecords(), 1<<20)
	view := c.View()
	for name, v := range map[string]func() state.View{
		"same state":    func() state.View { return view },
		"another state": func() state.View { c.register(99); return c.View() },
	} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if _, err := e.Encode(v(), names, nil); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
