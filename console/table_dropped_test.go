package console

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// slowCatalog has a slow and empty first page of dropped tables. Two pages with one table follow.
type slowCatalog struct{ fakeAPI }

func (c *slowCatalog) Invoke(ctx context.Context, method string, request, reply any, _ ...grpc.CallOption) error {
	r, _ := request.(*metasrvpb.ListTablesRequest)
	if !r.GetRetained() {
		return c.fakeAPI.Invoke(ctx, method, request, reply)
	}
	list := reply.(*metasrvpb.ListTablesResponse)
	list.NextPageToken = map[string]string{"": "x", "x": "xx"}[r.PageToken]
	if r.PageToken == "" {
		time.Sleep(scanTimeout + time.Millisecond)
		return nil
	}
	name, err := parseTableName("t")
	list.Tables = []*metasrvpb.Table{{Id: uint64(len(r.PageToken)), TableName: name, State: metasrvpb.TableState_TABLE_STATE_RETAINED}}
	return err
}

func TestSearchForDroppedTablesContinues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		console := New(&slowCatalog{fakeAPI{empty: true}})
		wantPage(t, console, "/tables?filter=t", "No match so far", "dropped-after=x")
		wantPage(t, console, "/tables?filter=t&dropped-after=x", "t?dropped=1", "dropped-after=xx")
		wantPage(t, console, "/search?q=t", "dropped-after=x")
		wantPage(t, console, "/tables/t?dropped=1", "undrop --id 1", "undrop --id 2")
	})
}
