package kvcmd

import (
	"context"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/parse"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// openKeyHolder opens a holder that nobody renews, so its keys are deleted after ttl.
func openKeyHolder(ctx context.Context, c *client.Client, ttl time.Duration) (uint64, error) {
	resp, err := c.Locks().OpenHolder(ctx, &metasrvpb.OpenHolderRequest{TtlMs: parse.InMilliseconds(max(0, ttl)), Name: "metactl kv put"})
	if err == nil && !resp.GetCanHoldKeys() {
		err = metasrv.ErrClusterVersion.With("keys can expire only when all members are upgraded")
	}
	return resp.GetHolder(), err
}
