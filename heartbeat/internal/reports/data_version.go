package reports

import metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"

// DataVersions is what a node's process has reported about its data versions.
type DataVersions struct {
	// Supported is known before cluster version 6, unlike the range in the node's record.
	Supported *metasrvpb.DataVersionRange
	// Stored is the highest version in the node's replicas, or 0.
	Stored uint32
}

func (d *DataVersions) record(req *metasrvpb.HeartbeatRequest) {
	if req.GetNode() != nil {
		d.Supported = req.GetNode().GetDataVersions()
	}
	if req.GetNodeStat() != nil || req.GetProgram() != nil {
		d.Stored = req.GetProgram().GetStoredDataVersion()
	}
}
