package regionsim

import (
	"time"

	"github.com/metasrv/metasrv/client/clienttest"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// These functions return the requests of operators. A node id of 0 lets metasrv choose the node.

func migrate(region, from, to uint64) *metasrvpb.StartProcedureRequest {
	return &metasrvpb.StartProcedureRequest{Procedure: &metasrvpb.StartProcedureRequest_MigrateRegion{
		MigrateRegion: &metasrvpb.MigrateRegion{RegionId: region, FromNodeId: from, ToNodeId: to},
	}}
}

func transfer(region, to uint64) *metasrvpb.StartProcedureRequest {
	return &metasrvpb.StartProcedureRequest{Procedure: &metasrvpb.StartProcedureRequest_TransferRegionLeader{
		TransferRegionLeader: &metasrvpb.TransferRegionLeader{RegionId: region, ToNodeId: to},
	}}
}

func add(region, node uint64) *metasrvpb.StartProcedureRequest {
	return &metasrvpb.StartProcedureRequest{Procedure: &metasrvpb.StartProcedureRequest_AddRegionReplica{
		AddRegionReplica: &metasrvpb.AddRegionReplica{RegionId: region, NodeId: node},
	}}
}

func remove(region, node uint64) *metasrvpb.StartProcedureRequest {
	return &metasrvpb.StartProcedureRequest{Procedure: &metasrvpb.StartProcedureRequest_RemoveRegionReplica{
		RemoveRegionReplica: &metasrvpb.RemoveRegionReplica{RegionId: region, NodeId: node},
	}}
}

func drain(node uint64) *metasrvpb.StartProcedureRequest {
	return &metasrvpb.StartProcedureRequest{Procedure: &metasrvpb.StartProcedureRequest_DrainNode{DrainNode: &metasrvpb.DrainNode{NodeId: node}}}
}

func removeNode(node uint64, force, lose bool) *metasrvpb.StartProcedureRequest {
	return &metasrvpb.StartProcedureRequest{Procedure: &metasrvpb.StartProcedureRequest_RemoveNode{
		RemoveNode: &metasrvpb.RemoveNode{NodeId: node, Force: force, AcceptDataLoss: lose},
	}}
}

func setReplicas(table string, n uint32) *metasrvpb.StartProcedureRequest {
	return &metasrvpb.StartProcedureRequest{Procedure: &metasrvpb.StartProcedureRequest_SetTableReplicas{
		SetTableReplicas: &metasrvpb.SetTableReplicas{TableName: clienttest.TableName(table), Replicas: n},
	}}
}

func setLease(length time.Duration) *metasrvpb.ConfigureRequest {
	return &metasrvpb.ConfigureRequest{Change: &metasrvpb.ConfigureRequest_LeaseMs{LeaseMs: uint64(length.Milliseconds())}}
}

func setMaxFailed(percent uint32) *metasrvpb.ConfigureRequest {
	return &metasrvpb.ConfigureRequest{Change: &metasrvpb.ConfigureRequest_MaxFailedPercent{MaxFailedPercent: percent}}
}

func beginMaintenance(reason string) *metasrvpb.ConfigureRequest {
	return &metasrvpb.ConfigureRequest{Change: &metasrvpb.ConfigureRequest_BeginMaintenance{
		BeginMaintenance: &metasrvpb.MaintenanceMode{Reason: reason},
	}}
}

func endMaintenance() *metasrvpb.ConfigureRequest {
	return &metasrvpb.ConfigureRequest{Change: &metasrvpb.ConfigureRequest_EndMaintenance{EndMaintenance: &metasrvpb.EndMaintenance{}}}
}
