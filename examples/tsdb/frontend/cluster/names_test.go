package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/stats"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
)

// received counts the bytes of the responses that a client gets.
type received struct{ atomic.Int64 }

func (*received) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context   { return ctx }
func (*received) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }
func (*received) HandleConn(context.Context, stats.ConnStats)                       {}
func (r *received) HandleRPC(_ context.Context, s stats.RPCStats) {
	if in, ok := s.(*stats.InPayload); ok {
		r.Add(int64(in.Length))
	}
}

// TestTableNamesCostNoColumns checks that a list of table names doesn't transfer the columns of the
// tables.
func TestTableNamesCostNoColumns(t *testing.T) {
	t.Parallel()
	b := begin(t, 1)
	const tables, columns = 3, 300
	for i := range tables {
		table := newTable(b, 1, 1)
		table.Name.Table = fmt.Sprint("t", tables-i)
		for c := range columns {
			table.Schema.Columns = append(table.Schema.Columns, &metasrvpb.Column{Name: fmt.Sprintf("column_%03d", c), Type: metasrvpb.DataType_DATA_TYPE_FLOAT64})
		}
		if err := b.CreateTable(t.Context(), table); err != nil {
			t.Fatal(err)
		}
	}
	c, responseBytes := counted(t, b)
	names, err := c.TableNames(t.Context(), "public")
	if err != nil || !slices.Equal(names, []string{"t1", "t2", "t3"}) {
		t.Errorf("tables %v, %v", names, err)
	}
	if got := responseBytes.Load(); got == 0 || got > columns {
		t.Errorf("the names of %d tables took %d bytes", tables, got)
	}
}

// counted returns a separate Cluster, and a counter for the bytes that metasrv sends to it.
func counted(t *testing.T, b *fixture) (*cluster.Cluster, *received) {
	t.Helper()
	responseBytes := &received{}
	cl, err := client.New(client.Config{Endpoints: []string{b.member.GRPCAddr()}, DialOptions: []grpc.DialOption{
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithStatsHandler(responseBytes),
	}})
	if err != nil {
		t.Fatal(err)
	}
	c := cluster.New(cluster.Config{Client: cl, SchemaAge: time.Hour})
	t.Cleanup(func() {
		if err := errors.Join(c.Close(), cl.Close()); err != nil {
			t.Error(err)
		}
	})
	return c, responseBytes
}

// TestOtherLetterCaseIsFoundAgain checks that the name of a table in another letter case is cached.
// Only the first search may read all names.
func TestOtherLetterCaseIsFoundAgain(t *testing.T) {
	t.Parallel()
	b := begin(t, 1)
	create := func(name string) {
		t.Helper()
		table := newTable(b, 1, 1)
		table.Name.Table = name
		if err := b.CreateTable(t.Context(), table); err != nil {
			t.Fatal(err)
		}
	}
	create("Disk")
	c, responseBytes := counted(t, b)
	find := func(want string) {
		t.Helper()
		table, err := c.Table(t.Context(), b.Name("public", "disk"))
		if err != nil || table.Name.Table != want {
			t.Fatalf("disk is %v, %v; want %s", table, err, want)
		}
	}
	find("Disk")
	before := responseBytes.Load()
	for range 20 {
		find("Disk")
	}
	// The client may have refreshed its list of members.
	if got := responseBytes.Load() - before; got > 500 {
		t.Errorf("metasrv sent %d bytes to find it again", got)
	}
	if err := c.DropTable(t.Context(), b.Name("public", "Disk")); err != nil {
		t.Fatal(err)
	}
	create("disk")
	find("disk")
}

// TestOneTableOfAlikeNames concurrently creates tables whose names differ only in letter case.
// Exactly one creation must succeed.
func TestOneTableOfAlikeNames(t *testing.T) {
	t.Parallel()
	b := begin(t, 1)
	for round := range 3 {
		var made atomic.Int32
		var creating sync.WaitGroup
		for _, name := range []string{"disk", "Disk", "DISK"} {
			creating.Go(func() {
				table := newTable(b, 1, 1)
				table.Name.Table = fmt.Sprint(name, round)
				switch err := b.CreateTable(t.Context(), table); {
				case err == nil:
					made.Add(1)
				case !errors.Is(err, metasrv.ErrTableExists):
					t.Error(err)
				}
			})
		}
		creating.Wait()
		if made.Load() != 1 {
			t.Errorf("%d tables were made, want 1", made.Load())
		}
	}
}
