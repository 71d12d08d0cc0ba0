package reports

import (
	"cmp"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// clockOffset has the last two measurements of how far a node's wall clock is ahead.
type clockOffset struct{ latest, previous time.Duration }

// record measures the offset by req, if it has a time.
func (c *clockOffset) record(req *metasrvpb.HeartbeatRequest, arrived time.Time) {
	if sent := cmp.Or(req.GetWallTimeMs(), int64(req.GetReportInterval().GetEndTimestampMillis())); sent != 0 {
		c.latest, c.previous = time.UnixMilli(sent).Sub(arrived), c.latest
	}
}

// estimate returns the smaller measurement, because one heartbeat may have been delayed.
func (c *clockOffset) estimate() time.Duration {
	if c.previous.Abs() < c.latest.Abs() {
		return c.previous
	}
	return c.latest
}

// ClockOffset returns how far the node's wall clock is ahead.
func (n *Node) ClockOffset() time.Duration {
	return n.clock.estimate()
}
