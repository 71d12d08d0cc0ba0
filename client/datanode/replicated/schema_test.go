package replicated

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog/schema"
	"github.com/metasrv/metasrv/client/datanode"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// columnCounts counts the writes to each column. Requests name a column.
type columnCounts struct {
	columns []*metasrvpb.Column
	Counts  []int
}

func (c *columnCounts) SetSchema(old, next *metasrvpb.TableSchema) {
	counts := make([]int, len(next.Columns))
	for i, at := range schema.Positions(old, next) {
		if at >= 0 {
			counts[i] = c.Counts[at]
		}
	}
	c.columns, c.Counts = next.Columns, counts
}

func (c *columnCounts) find(name []byte) int {
	return slices.IndexFunc(c.columns, func(c *metasrvpb.Column) bool { return c.Name == string(name) })
}

func (c *columnCounts) Apply(_ string, name []byte) ([]byte, error) {
	c.Counts[c.find(name)]++
	return nil, nil
}

func (c *columnCounts) Query(_ string, name []byte) ([]byte, error) {
	return fmt.Append(nil, c.Counts[c.find(name)]), nil
}
func (c *columnCounts) Snapshot(w io.Writer) error { return json.NewEncoder(w).Encode(c) }
func (c *columnCounts) Restore(r io.Reader) error  { return json.NewDecoder(r).Decode(c) }

func addColumn(name string) *metasrvpb.TableChange {
	return schema.AddColumn(&metasrvpb.Column{Name: name, Type: metasrvpb.DataType_DATA_TYPE_INT64, Nullable: true})
}

func TestSchemaChanges(t *testing.T) {
	testSchemaChanges(t, inMemory, runnerOf(func(datanode.ReplicaInfo) *columnCounts { return &columnCounts{} }))
}

// testSchemaChanges upgrades datanodes without schemas to a program that counts writes by column.
func testSchemaChanges(t *testing.T, before kind, upgraded func(context.Context, Config) error) {
	simulateWith(t, before, 1, func(t *testing.T, c *cluster) {
		if err := c.ChangeTable(t.Context(), "t", addColumn("a")); !errors.Is(err, metasrv.ErrNodeLacksAbility) {
			t.Fatalf("without SetSchema: %v", err)
		}
		restartAll := func(after func()) {
			for _, n := range c.nodes {
				n.stop()
				after()
				c.start(n)
				time.Sleep(2 * time.Second)
				c.awaitInSync()
			}
		}
		c.run = upgraded
		restartAll(func() {})
		c.must(c.ChangeTable(t.Context(), "t", addColumn("a"), addColumn("b")))
		round := 0
		// Each node misses a change. Column b ends with the writes of the last round.
		restartAll(func() {
			round++
			for range round {
				_, err := c.WriteWithSchema(t.Context(), "t", "k", fixed([]byte("a")))
				c.must(err)
			}
			c.must(c.ChangeTable(t.Context(), "t", schema.DropColumn("b"), schema.RenameColumn("a", "b"), addColumn("a")))
		})
		c.replaceDisk(c.nodes[0])
		c.awaitRepaired()
		restartAll(func() {
			for name, want := range map[string]string{"a": "0", "b": "3"} {
				if got, err := c.ReadWithSchema(t.Context(), "t", "k", fixed([]byte(name))); string(got) != want {
					t.Errorf("column %s has %q (%v), want %s", name, got, err, want)
				}
			}
		})
	})
}

func TestSchemaOvertakesAWrite(t *testing.T) {
	machine := counters{}
	p := progressOf(nil)
	p.apply([]*datanodepb.Entry{
		{Schema: &metasrvpb.TableSchema{Version: 4, MinVersion: 3}},
		{Key: []byte("outdated"), WriteId: []byte("1"), SchemaVersion: 2},
		{Key: []byte("retry"), WriteId: []byte("1"), SchemaVersion: 3},
		{Key: []byte("retry"), WriteId: []byte("1"), SchemaVersion: 3},
	}, (&memoryMachine{StateMachine: machine}).apply, &outcomeChecker{})
	if got := fmt.Sprint(machine); got != "map[retry:1]" {
		t.Errorf("the state is %s", got)
	}
}

// columnEngine counts the writes of each key and column. Requests name a column.
type columnEngine struct{ *fileEngine }

type columnMachine struct{ DiskMachine }

func (columnEngine) UsesSchemas() {}

func (e columnEngine) Open(info MachineInfo) (DiskMachine, error) {
	m, err := e.fileEngine.Open(info)
	return columnMachine{m}, err
}

func columnID(s *metasrvpb.TableSchema, name []byte) string {
	return fmt.Sprint(s.Columns[(&columnCounts{columns: s.Columns}).find(name)].Id)
}

func (m columnMachine) Apply(b Batch) error {
	for i, w := range b.Writes {
		b.Writes[i].Key += columnID(b.Schema, w.Value)
	}
	return m.DiskMachine.Apply(b)
}

func (m columnMachine) Query(r Read) ([]byte, error) {
	return m.DiskMachine.Query(Read{Key: r.Key + columnID(r.Schema, r.Query)})
}

func runColumnEngine(ctx context.Context, cfg Config) error {
	return RunEngine(ctx, cfg, func(dir string) (columnEngine, error) {
		e, err := openFileEngine(dir, &node{})
		return columnEngine{e}, err
	})
}

func TestSchemaChangesOfAnEngine(t *testing.T) { testSchemaChanges(t, onDisk, runColumnEngine) }
