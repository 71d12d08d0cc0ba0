package cluster

import (
	"context"
	"errors"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
)

// ReadFrom selects the replicas that a read asks. With each value, a read returns every row that
// was acknowledged before it began.
type ReadFrom int

// Values of ReadFrom.
const (
	// ReadFollowers asks the followers first, and then the region leader. It is the default.
	ReadFollowers ReadFrom = iota
	// ReadZone is like ReadFollowers, but asks the replicas in Config.Zone before all others.
	ReadZone
	// ReadLeader asks only the region leader.
	ReadLeader
)

type readFromKey struct{}

// WithReadFrom returns a context that selects the replicas for Scan, Reduce and PlanScan.
func WithReadFrom(ctx context.Context, from ReadFrom) context.Context {
	return context.WithValue(ctx, readFromKey{}, from)
}

var errNoZone = errors.New("can't read from the own zone first: start the frontend with --zone")

// readPolicy returns the policy that ctx selects.
func (c *Cluster) readPolicy(ctx context.Context) (client.ReadPolicy, error) {
	switch ctx.Value(readFromKey{}) {
	case ReadLeader:
		return client.ReadPolicy{Preference: client.LeaderOnly}, nil
	case ReadZone:
		if c.cfg.Zone == "" {
			return client.ReadPolicy{}, errNoZone
		}
		return client.ReadPolicy{Near: func(n metasrv.NodeID) bool { return c.zones.Of(n) == c.cfg.Zone }}, nil
	}
	return client.ReadPolicy{}, nil
}
