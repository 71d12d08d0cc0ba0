package partition

import metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"

// Compat is the former name of ToGreptimePartition.
//
// Deprecated: Use ToGreptimePartition.
func (p *Partitioner) Compat(partition int) *metasrvpb.Partition {
	return p.ToGreptimePartition(partition)
}
