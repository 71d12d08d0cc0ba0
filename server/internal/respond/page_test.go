package respond

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server/internal/admit"
)

// A whole list is put together from several buffers. No entry may be lost or cut between them.
func TestWholeListHasAllEntries(t *testing.T) {
	e := NewMemoryBudget(&admit.ConnTracker{}).NewPage(t.Context(), 0)
	defer e.Close()
	want := &metasrvpb.ListCatalogsResponse{}
	for size := 1; size < 3*maxBufferBytes; size = size*5/4 + 1 {
		entry := &metasrvpb.CatalogInfo{Name: strings.Repeat("c", size)}
		want.Catalogs = append(want.Catalogs, entry)
		if err := e.Add(entry); err != nil {
			t.Fatal(err)
		}
	}
	resp, got := &metasrvpb.ListCatalogsResponse{}, &metasrvpb.ListCatalogsResponse{}
	e.AttachTo(resp)
	encoded, err := proto.Marshal(resp)
	if err == nil {
		err = proto.Unmarshal(encoded, got)
	}
	if err != nil || !proto.Equal(got, want) {
		t.Errorf("%d entries arrive, want %d with the same content; %v", len(got.GetCatalogs()), len(want.GetCatalogs()), err)
	}
}
