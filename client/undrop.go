package client

import (
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// ListDroppedTables is like ListTables, but returns the dropped tables that Router.Undrop can bring
// back.
func (c *Client) ListDroppedTables(ctx context.Context, req *metasrvpb.ListTablesRequest) (*metasrvpb.ListTablesResponse, error) {
	retained := &metasrvpb.ListTablesRequest{Retained: true}
	proto.Merge(retained, req)
	resp, err := c.ListTables(ctx, retained)
	if err != nil {
		return nil, err
	}
	// A member of an earlier release returns the public tables.
	resp.Tables = slices.DeleteFunc(resp.Tables, func(t *metasrvpb.Table) bool { return t.GetState() != metasrvpb.TableState_TABLE_STATE_RETAINED })
	return resp, nil
}
