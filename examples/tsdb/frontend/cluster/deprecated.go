package cluster

import (
	"context"
	"slices"
)

// HasSchema reports whether a schema with exactly this name exists.
//
// Deprecated: Use FindSchema.
func (c *Cluster) HasSchema(ctx context.Context, schema string) (bool, error) {
	schemas, err := c.Schemas(ctx)
	return slices.Contains(schemas, schema), err
}
