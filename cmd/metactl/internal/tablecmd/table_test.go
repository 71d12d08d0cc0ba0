package tablecmd

import (
	"context"
	"slices"
	"strconv"
	"testing"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctltest"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// earlierMember doesn't know ListTablesRequest.by_name, and lists its tables in another order.
type earlierMember struct {
	metasrvpb.UnimplementedCatalogServer
}

func (earlierMember) ListTables(_ context.Context, r *metasrvpb.ListTablesRequest) (*metasrvpb.ListTablesResponse, error) {
	names, page := []string{"events", "disk", "cpu"}, &metasrvpb.ListTablesResponse{}
	begin, _ := strconv.Atoi(r.PageToken)
	if end := begin + int(r.Limit); r.Limit > 0 && end < len(names) {
		page.NextPageToken, names = strconv.Itoa(end), names[:end]
	}
	for _, name := range names[begin:] {
		page.Tables = append(page.Tables, &metasrvpb.Table{TableName: &metasrvpb.TableName{TableName: name}})
	}
	return page, nil
}

// Tables are sorted by name even if the member can't sort them.
func TestTablesOfAnEarlierMemberAreSorted(t *testing.T) {
	env := ctltest.NewEnv(ctl.Streams{})
	env.Endpoints = []string{ctltest.Serve(t, func(s *grpc.Server) { metasrvpb.RegisterCatalogServer(s, earlierMember{}) })}
	for _, limit := range []uint32{1, 2, 3} {
		err := env.WithClientTimeout(t.Context(), func(ctx context.Context, c *client.Client) error {
			page, err := listTablesSortedByName(ctx, c, &metasrvpb.ListTablesRequest{AllStates: true, ByName: true, Limit: limit})
			var names []string
			for _, table := range page.GetTables() {
				names = append(names, table.TableName.TableName)
			}
			if !slices.Equal(names, []string{"cpu", "disk", "events"}) || page.GetNextPageToken() != "" {
				t.Errorf("with a limit of %d: %v, token %q", limit, names, page.GetNextPageToken())
			}
			return err
		})
		if err != nil {
			t.Error(err)
		}
	}
}
