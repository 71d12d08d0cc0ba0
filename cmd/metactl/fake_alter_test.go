package main

import (
	"context"
	"fmt"

	"google.golang.org/protobuf/proto"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// ChangeTable returns the changes as the option "changes", so that a transcript can see them.
func (m *fakeMember) ChangeTable(ctx context.Context, r *metasrvpb.ChangeTableRequest) (*metasrvpb.ChangeTableResponse, error) {
	found, err := m.GetTable(ctx, &metasrvpb.GetTableRequest{Header: r.Header, TableName: r.TableName})
	if err != nil {
		return nil, err
	}
	table := proto.CloneOf(found.Table)
	table.SchemaVersion, table.Schema.Options = r.ExpectedSchemaVersion+1, map[string]string{"changes": fmt.Sprint(r.Changes)}
	return &metasrvpb.ChangeTableResponse{Header: m.header(), Table: table}, nil
}
