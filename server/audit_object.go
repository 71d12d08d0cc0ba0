package server

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/auth"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// objectOf says for people what an audited request is about. It names the parts that may be shown.
// A request can have secrets, such as the values of keys and the options of tables.
func objectOf(req any) string {
	switch r := req.(type) {
	case *metasrvpb.CreateTokenRequest:
		return "token " + r.GetName() + " with the role " + auth.NameOf(r.GetRole()) + onlyNode(r.GetNodeId()) + when(r.GetReplaces() != "", "replaces "+r.GetReplaces())
	case *metasrvpb.ConfirmTokensRequest:
		return "restored tokens"
	case *metasrvpb.RequireAuthRequest:
		return fmt.Sprintf("authentication required: %t", r.GetRequired())
	case *metasrvpb.RevokeTokenRequest:
		return "token " + r.GetName()
	case *metasrvpb.ConfigureRequest:
		return configObject(r)
	case *metasrvpb.StartProcedureRequest:
		return procedureObject(r)
	case *metasrvpb.CancelProcedureRequest:
		return fmt.Sprintf("procedure %d", r.GetProcedureId())
	case *metasrvpb.UndrainNodeRequest:
		return fmt.Sprintf("node %d", r.GetNodeId())
	case *metasrvpb.ElectGroupWriterRequest:
		text := fmt.Sprintf("group %s, node %d", r.GetGroup(), r.GetNodeId())
		return text + when(r.GetLoseWrites(), "accepts the loss of writes")
	case *metasrvpb.ConfigureSchedulerRequest:
		return schedulerObject(r)
	case *metasrvpb.ReviewDecisionRequest:
		if r.GetApprove() {
			return fmt.Sprintf("approve decision %d as %s", r.GetDecisionId(), r.GetReviewer())
		}
		return fmt.Sprintf("reject decision %d as %s", r.GetDecisionId(), r.GetReviewer())
	case *metasrvpb.ReportDecisionRequest:
		return fmt.Sprintf("decision %d: %s, by %s", r.GetDecisionId(), plainName(r.GetOutcome().String(), "DECISION_OUTCOME_"), r.GetReporter())
	case *metasrvpb.ConfigureSessionsRequest:
		return "sessions expire after " + millis(r.GetTtlMs())
	case *metasrvpb.AddMemberRequest:
		return "member " + r.GetId() + " at " + r.GetRaftAddr()
	case *metasrvpb.PromoteMemberRequest:
		return "member " + r.GetId()
	case *metasrvpb.RemoveMemberRequest:
		return "member " + r.GetId() + when(r.GetForce(), "force") + when(r.GetShrink(), "shrink")
	case *metasrvpb.UpdateMemberRequest:
		return "member " + r.GetId() + " at " + r.GetRaftAddr()
	case *metasrvpb.TransferLeadershipRequest:
		if r.GetId() == "" {
			return "any voter"
		}
		return "member " + r.GetId()
	case *metasrvpb.EndQuarantineRequest:
		if r.GetAcceptDataLoss() {
			return fmt.Sprintf("cluster %d, accepting data loss", r.GetClusterId())
		}
		return fmt.Sprintf("cluster %d", r.GetClusterId())
	case *http.Request:
		if profile, is := strings.CutPrefix(r.URL.Path, "/debug/pprof/"); is {
			return "profile " + profile
		}
		return ""
	}
	return dataObject(req)
}

// dataObject is objectOf for tables, keys and locks.
func dataObject(req any) string {
	switch r := req.(type) {
	case *metasrvpb.CreateRequest:
		return tableObject(r.GetTableName())
	case *metasrvpb.DeleteRequest:
		return tableObject(r.GetTableName())
	case *metasrvpb.RenameTableRequest:
		return tableObject(r.GetTableName()) + " to " + r.GetNewTableName()
	case *metasrvpb.AlterTableRequest:
		return fmt.Sprintf("table %d", r.GetTableId())
	case *metasrvpb.CommitTableRequest:
		return fmt.Sprintf("table %d", r.GetTableId())
	case *metasrvpb.AbortTableRequest:
		return fmt.Sprintf("table %d", r.GetTableId())
	case *metasrvpb.CreateCatalogRequest:
		return "catalog " + r.GetCatalogName()
	case *metasrvpb.DropCatalogRequest:
		return "catalog " + r.GetCatalogName()
	case *metasrvpb.CreateSchemaRequest:
		return "schema " + r.GetCatalogName() + "." + r.GetSchemaName()
	case *metasrvpb.DropSchemaRequest:
		return "schema " + r.GetCatalogName() + "." + r.GetSchemaName()

	case *metasrvpb.DeleteRangeRequest:
		if len(r.GetRangeEnd()) > 0 {
			return "keys from " + keyText(r.GetKey()) + " to " + keyText(r.GetRangeEnd())
		}
		return "key " + keyText(r.GetKey())
	case *metasrvpb.BatchPutRequest:
		return fmt.Sprintf("%d keys", len(r.GetKvs()))
	case *metasrvpb.BatchDeleteRequest:
		return fmt.Sprintf("%d keys", len(r.GetKeys()))
	case *metasrvpb.MoveValueRequest:
		return "key " + keyText(r.GetFromKey()) + " to " + keyText(r.GetToKey())
	case *metasrvpb.TxnRequest:
		return fmt.Sprintf("%d or %d operations", len(r.GetSuccess()), len(r.GetFailure()))
	case *metasrvpb.OpenHolderRequest:
		return "holder " + r.GetName()
	case *metasrvpb.UnlockRequest:
		holder, name, _ := claimOfUnlock(r)
		return fmt.Sprintf("%s, holder %d", keyText(name), holder)
	case interface{ GetHolder() uint64 }:
		if named, ok := r.(interface{ GetName() []byte }); ok {
			return fmt.Sprintf("%s, holder %d", keyText(named.GetName()), r.GetHolder())
		}
		return fmt.Sprintf("holder %d", r.GetHolder())
	case interface{ GetKey() []byte }:
		return "key " + keyText(r.GetKey())
	}
	return ""
}

func configObject(r *metasrvpb.ConfigureRequest) string {
	switch c := r.GetChange().(type) {
	case *metasrvpb.ConfigureRequest_BeginMaintenance:
		return "maintenance mode on"
	case *metasrvpb.ConfigureRequest_EndMaintenance:
		return "maintenance mode off"
	case *metasrvpb.ConfigureRequest_MaxFailedPercent:
		return fmt.Sprintf("max_failed_percent %d", c.MaxFailedPercent)
	case *metasrvpb.ConfigureRequest_LeaseMs:
		return "lease " + millis(c.LeaseMs)
	case *metasrvpb.ConfigureRequest_RepairAfterMs:
		return "repair_after " + millis(c.RepairAfterMs)
	}
	return ""
}

func procedureObject(r *metasrvpb.StartProcedureRequest) string {
	region := func(id uint64) string { return "region " + metasrv.RegionID(id).String() }
	switch p := r.GetProcedure().(type) {
	case *metasrvpb.StartProcedureRequest_MigrateRegion:
		return "migrate " + region(p.MigrateRegion.GetRegionId()) + node(" from", p.MigrateRegion.GetFromNodeId()) + node(" to", p.MigrateRegion.GetToNodeId())
	case *metasrvpb.StartProcedureRequest_TransferRegionLeader:
		return "transfer the leader of " + region(p.TransferRegionLeader.GetRegionId()) + node(" to", p.TransferRegionLeader.GetToNodeId())
	case *metasrvpb.StartProcedureRequest_AddRegionReplica:
		return "add a replica of " + region(p.AddRegionReplica.GetRegionId()) + node(" on", p.AddRegionReplica.GetNodeId())
	case *metasrvpb.StartProcedureRequest_RemoveRegionReplica:
		return "remove the replica of " + region(p.RemoveRegionReplica.GetRegionId()) + node(" on", p.RemoveRegionReplica.GetNodeId())
	case *metasrvpb.StartProcedureRequest_DrainNode:
		return node("drain", p.DrainNode.GetNodeId())
	case *metasrvpb.StartProcedureRequest_RemoveNode:
		return node("remove", p.RemoveNode.GetNodeId()) + when(p.RemoveNode.GetForce(), "force") + when(p.RemoveNode.GetAcceptDataLoss(), "accepts the loss of data")
	case *metasrvpb.StartProcedureRequest_SetTableReplicas:
		return fmt.Sprintf("%s: %d replicas", tableObject(p.SetTableReplicas.GetTableName()), p.SetTableReplicas.GetReplicas())
	}
	return ""
}

// schedulerObject returns the new settings as text. They have no secrets.
func schedulerObject(r *metasrvpb.ConfigureSchedulerRequest) string {
	switch c := r.GetChange().(type) {
	case *metasrvpb.ConfigureSchedulerRequest_Policy:
		return "policy " + plainName(c.Policy.GetPolicy().String(), "SCHEDULER_POLICY_") + ": " + plainName(c.Policy.GetMode().String(), "POLICY_MODE_")
	case *metasrvpb.ConfigureSchedulerRequest_Limits:
		return "limits " + settings(c.Limits)
	case *metasrvpb.ConfigureSchedulerRequest_Windows:
		return "windows " + settings(c.Windows)
	case *metasrvpb.ConfigureSchedulerRequest_Rule:
		return "rule " + settings(c.Rule)
	case *metasrvpb.ConfigureSchedulerRequest_RemoveRule:
		return "remove the rule " + c.RemoveRule
	case *metasrvpb.ConfigureSchedulerRequest_Pause:
		return strings.TrimSpace("pause " + settings(c.Pause))
	case *metasrvpb.ConfigureSchedulerRequest_Resume:
		return "resume"
	case *metasrvpb.ConfigureSchedulerRequest_ExcludeTable:
		return "exclude " + settings(c.ExcludeTable)
	case *metasrvpb.ConfigureSchedulerRequest_IncludeTable:
		return "include " + settings(c.IncludeTable)
	}
	return ""
}

// settings returns the text of a message with single spaces. The text format of protobuf sometimes
// has two.
func settings(m proto.Message) string { return strings.Join(strings.Fields(fmt.Sprint(m)), " ") }

func tableObject(t *metasrvpb.TableName) string {
	return "table " + t.GetCatalogName() + "." + t.GetSchemaName() + "." + t.GetTableName()
}

func node(before string, id uint64) string {
	if id == 0 {
		return ""
	}
	return fmt.Sprintf("%s node %d", before, id)
}

func onlyNode(id uint64) string { return node(" for", id) }

func when(set bool, text string) string {
	if !set {
		return ""
	}
	return " (" + text + ")"
}

func millis(ms uint64) string { return (time.Duration(ms) * time.Millisecond).String() }

func plainName(value, prefix string) string {
	return strings.ToLower(strings.TrimPrefix(value, prefix))
}

// keyText quotes a key, which may have any bytes.
func keyText(key []byte) string {
	const most = 100
	if len(key) > most {
		return strconv.Quote(string(key[:most])) + "…"
	}
	return strconv.Quote(string(key))
}

// reasonOf returns the reason that a request carries, or "".
func reasonOf(req any) string {
	switch r := req.(type) {
	case *metasrvpb.ConfigureRequest:
		return r.GetBeginMaintenance().GetReason()
	case *metasrvpb.ConfigureSchedulerRequest:
		return r.GetPolicy().GetReason()
	case *metasrvpb.ReviewDecisionRequest:
		return r.GetReview()
	case interface{ GetReason() string }:
		return r.GetReason()
	}
	return ""
}
