package cluster

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// silentCatalog never responds.
type silentCatalog struct{ metasrvpb.CatalogClient }

// ListSchemas implements metasrvpb.CatalogClient.
func (silentCatalog) ListSchemas(ctx context.Context, _ *metasrvpb.ListSchemasRequest, _ ...grpc.CallOption) (*metasrvpb.ListSchemasResponse, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

// TestSchemasWhileMetasrvIsSilent checks that statements wait half a second for metasrv, all
// together. Then they go on with the known schemas.
func TestSchemasWhileMetasrvIsSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &Cluster{cfg: Config{SchemaAge: DefaultSchemaAge}, catalog: silentCatalog{}, backgroundCtx: t.Context()}
		c.schemas.list, c.schemas.loaded = []string{"public"}, true
		began := time.Now()
		for range 3 {
			time.Sleep(time.Minute)
			if list, err := c.Schemas(t.Context()); !slices.Equal(list, []string{"public"}) || err != nil {
				t.Errorf("schemas %v, %v", list, err)
			}
		}
		if took := time.Since(began) - 3*time.Minute; took != 500*time.Millisecond {
			t.Errorf("the statements waited for %s", took)
		}
		alias, stored := metasrv.TableName{Table: "cpu"}, metasrv.TableName{Table: "CPU"}
		c.canonicalNames.put(alias, stored, -time.Hour)
		if got, known := c.canonicalName(t.Context(), alias); got != stored || !known {
			t.Errorf("an expired name leads to %v, %t", got, known)
		}
	})
}
