package server

import (
	"bytes"
	"fmt"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv/catalog"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// By default, gRPC clients accept messages of up to 4 MiB. Such a client must be able to read any
// range in pages, as the protocol describes.
func TestRangeForClientsOfSmallMessages(t *testing.T) {
	m := startLeader(t)
	const count = 12
	for i := range count {
		if _, err := m.store().Put(timeout(t), &metasrvpb.PutRequest{Key: fmt.Appendf(nil, "k%02d", i), Value: bytes.Repeat([]byte("v"), 512<<10)}); err != nil {
			t.Fatal(err)
		}
	}
	request := &metasrvpb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")}
	if _, err := m.store().Range(timeout(t), request); status.Code(err) != codes.ResourceExhausted {
		t.Fatalf("all in one response: %v", err)
	}
	request.PageBytes = 1 << 20
	read := 0
	for more := true; more; {
		page, err := m.store().Range(timeout(t), request)
		if err != nil || len(page.GetKvs()) == 0 {
			t.Fatalf("a page of %d pairs after %d: %v", len(page.GetKvs()), read, err)
		}
		read, more = read+len(page.GetKvs()), page.GetMore()
		request.Key = append(page.GetKvs()[len(page.GetKvs())-1].GetKey(), 0)
	}
	if read != count {
		t.Errorf("read %d pairs, want %d", read, count)
	}
}

// Such a client must also be able to read all tables in pages.
func TestTablesForClientsOfSmallMessages(t *testing.T) {
	m := startLeader(t)
	m.addDatanode(t, 1)
	const count = 8
	for i := range count {
		if _, err := m.router().Create(timeout(t), createRequest(fmt.Sprint("t", i), func(r *metasrvpb.CreateRequest) {
			r.TableInfo = make([]byte, catalog.MaxTableInfo)
		})); err != nil {
			t.Fatal(err)
		}
	}
	request := &metasrvpb.ListTablesRequest{AllStates: true}
	if _, err := m.catalog().ListTables(timeout(t), request); status.Code(err) != codes.ResourceExhausted {
		t.Fatalf("all in one response: %v", err)
	}
	request.Limit = 1000
	names := map[string]bool{}
	for more := true; more; {
		page, err := m.catalog().ListTables(timeout(t), request)
		if err != nil {
			t.Fatalf("the page after %d tables: %v", len(names), err)
		}
		for _, table := range page.GetTables() {
			names[table.GetTableName().GetTableName()] = true
		}
		request.PageToken, more = page.GetNextPageToken(), page.GetNextPageToken() != ""
	}
	if len(names) != count {
		t.Errorf("read %d tables, want %d", len(names), count)
	}
}
