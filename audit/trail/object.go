package trail

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/auth"
	"github.com/metasrv/metasrv/internal/rpcspec"
	"github.com/metasrv/metasrv/lock"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// ObjectOf describes the target of a request for its audit record, such as "table 7". Requests can
// contain secrets, so it uses only fields listed here or in the RPC's audit_object option. req is
// nil if no request was received.
func ObjectOf(method string, req any) string {
	switch r := req.(type) {
	case *metasrvpb.CreateTokenRequest:
		return "token " + r.GetName() + " with the role " + auth.NameOf(r.GetRole()) + nodeText(" for", r.GetNodeId()) + suffixIf(r.GetReplaces() != "", "replaces "+r.GetReplaces())
	case *metasrvpb.ConfigureRequest:
		return describeConfigChange(r)
	case *metasrvpb.StartProcedureRequest:
		return describeProcedure(r)
	case *metasrvpb.RecoverRegionsRequest:
		return describeRecovery(r)
	case *metasrvpb.VerifyRegionsRequest:
		return describeRegions(r.GetRegionIds())
	case *metasrvpb.ReserveStopRequest:
		return describeStop(r.GetNodeIds(), r.GetMemberIds()) + " for " + durationText(r.GetDurationMs()) + ", holder " + r.GetHolder()
	case *metasrvpb.ReleaseStopRequest:
		return describeStop(r.GetNodeIds(), r.GetMemberIds()) + suffixIf(r.GetHolder() != "", "holder "+r.GetHolder())
	case *metasrvpb.HoldDataVersionRequest:
		return describeCohort(r.GetSharedStoreId(), r.GetProgram()) + suffixIf(r.GetDataVersion() != 0, fmt.Sprint("at version ", r.GetDataVersion()))
	case *metasrvpb.ReleaseDataVersionRequest:
		return describeCohort(r.GetSharedStoreId(), r.GetProgram())
	case *metasrvpb.ConfigureSchedulerRequest:
		return describeSchedulerChange(r)
	case *metasrvpb.ReviewDecisionRequest:
		if r.GetApprove() {
			return fmt.Sprintf("approve decision %d as %s", r.GetDecisionId(), r.GetReviewer())
		}
		return fmt.Sprintf("reject decision %d as %s", r.GetDecisionId(), r.GetReviewer())
	case *metasrvpb.ReportDecisionRequest:
		return fmt.Sprintf("decision %d: %s, by %s", r.GetDecisionId(), enumText(r.GetOutcome().String(), "DECISION_OUTCOME_"), r.GetReporter())
	case *metasrvpb.ConfigureSessionsRequest:
		return "sessions expire after " + durationText(r.GetTtlMs())
	case *metasrvpb.TransferLeadershipRequest:
		if r.GetId() == "" {
			return "any voter"
		}
		return "member " + r.GetId()
	case *http.Request:
		if profile, is := strings.CutPrefix(r.URL.Path, "/debug/pprof/"); is {
			return "profile " + profile
		}
		return ""
	case *metasrvpb.DeleteRangeRequest:
		if len(r.GetRangeEnd()) > 0 {
			return "keys from " + keyText(r.GetKey()) + " to " + keyText(r.GetRangeEnd())
		}
		return "key " + keyText(r.GetKey())
	case *metasrvpb.DeleteRequest:
		return tableWithID(r.GetTableName(), r.GetTableId()) + suffixIf(r.GetPurge(), "purge")
	case *metasrvpb.TruncateTableRequest:
		return tableWithID(r.GetTableName(), r.GetTableId())
	case *metasrvpb.ChangeTableRequest:
		return tableWithID(r.GetTableName(), r.GetTableId()) + describeTableChanges(r.GetChanges())
	case *metasrvpb.AlterTableRequest:
		return fmt.Sprintf("table %d", r.GetTableId()) + describeSchema(r.GetSchema())
	case *metasrvpb.UndropRequest:
		return tableWithID(r.GetTableName(), r.GetTableId()) + suffixIf(r.GetNewTableName() != "", "as "+r.GetNewTableName())
	case *metasrvpb.PurgeRequest:
		return tableWithID(r.GetTableName(), r.GetTableId())
	case *metasrvpb.BeginTableRestoreRequest:
		return "table " + tableText(r.GetTable().GetTableName()) + suffixIf(r.GetSource() != "", "from "+r.GetSource())
	case *metasrvpb.UnlockRequest:
		holder, name, _ := lock.ClaimToUnlock(r)
		return fmt.Sprintf("%s, holder %d", keyText(name), holder)
	case proto.Message:
		return expandTemplate(rpcspec.Of(method).AuditObject, r.ProtoReflect())
	}
	return ""
}

// expandTemplate fills a template with the fields of a request.
func expandTemplate(template rpcspec.AuditTemplate, req protoreflect.Message) string {
	var text strings.Builder
	for _, part := range template {
		switch {
		case part.Field == nil:
			text.WriteString(part.Text)
		case part.Field.ContainingMessage() != req.Descriptor():
			return ""
		case part.Text == "":
			text.WriteString(fieldText(part.Field, req.Get(part.Field)))
		case req.Has(part.Field):
			text.WriteString(part.Text)
		}
	}
	return text.String()
}

func fieldText(field protoreflect.FieldDescriptor, v protoreflect.Value) string {
	switch {
	case field.IsList():
		return strconv.Itoa(v.List().Len())
	case field.Kind() == protoreflect.BytesKind:
		return keyText(v.Bytes())
	case field.Kind() == protoreflect.MessageKind:
		name, _ := v.Message().Interface().(*metasrvpb.TableName)
		return tableText(name)
	}
	return v.String()
}

func describeConfigChange(r *metasrvpb.ConfigureRequest) string {
	switch c := r.GetChange().(type) {
	case *metasrvpb.ConfigureRequest_BeginMaintenance:
		return "maintenance mode on"
	case *metasrvpb.ConfigureRequest_EndMaintenance:
		return "maintenance mode off"
	case *metasrvpb.ConfigureRequest_MaxFailedPercent:
		return fmt.Sprintf("max_failed_percent %d", c.MaxFailedPercent)
	case *metasrvpb.ConfigureRequest_LeaseMs:
		return "lease " + durationText(c.LeaseMs)
	case *metasrvpb.ConfigureRequest_RepairAfterMs:
		return "repair_after " + durationText(c.RepairAfterMs)
	case *metasrvpb.ConfigureRequest_DropRetentionMs:
		return "drop_retention " + durationText(c.DropRetentionMs)
	case *metasrvpb.ConfigureRequest_MinInSyncReplicas:
		return fmt.Sprintf("min_in_sync_replicas %d", c.MinInSyncReplicas)
	case *metasrvpb.ConfigureRequest_ZoneFailover:
		return fmt.Sprintf("zone_failover %t", c.ZoneFailover)
	case *metasrvpb.ConfigureRequest_EligibleLeaderReplicas:
		return fmt.Sprintf("eligible_leader_replicas %t", c.EligibleLeaderReplicas)
	case *metasrvpb.ConfigureRequest_StateQuotaBytes:
		return fmt.Sprintf("state_quota_bytes %d", c.StateQuotaBytes)
	}
	return ""
}

func describeProcedure(r *metasrvpb.StartProcedureRequest) string {
	region := func(id uint64) string { return "region " + metasrv.RegionID(id).String() }
	switch p := r.GetProcedure().(type) {
	case *metasrvpb.StartProcedureRequest_MigrateRegion:
		return "migrate " + region(p.MigrateRegion.GetRegionId()) + nodeText(" from", p.MigrateRegion.GetFromNodeId()) + nodeText(" to", p.MigrateRegion.GetToNodeId())
	case *metasrvpb.StartProcedureRequest_TransferRegionLeader:
		return "transfer the leader of " + region(p.TransferRegionLeader.GetRegionId()) + nodeText(" to", p.TransferRegionLeader.GetToNodeId())
	case *metasrvpb.StartProcedureRequest_AddRegionReplica:
		return "add a replica of " + region(p.AddRegionReplica.GetRegionId()) + nodeText(" on", p.AddRegionReplica.GetNodeId())
	case *metasrvpb.StartProcedureRequest_RemoveRegionReplica:
		return "remove the replica of " + region(p.RemoveRegionReplica.GetRegionId()) + nodeText(" on", p.RemoveRegionReplica.GetNodeId())
	case *metasrvpb.StartProcedureRequest_SplitRegion:
		return "split " + region(p.SplitRegion.GetRegionId())
	case *metasrvpb.StartProcedureRequest_MergeRegions:
		other := p.MergeRegions.GetOtherRegionId()
		return "merge " + region(p.MergeRegions.GetRegionId()) + suffixIf(other != 0, "with "+region(other))
	case *metasrvpb.StartProcedureRequest_TruncateTable:
		return "truncate " + tableWithID(p.TruncateTable.GetTableName(), p.TruncateTable.GetTableId())
	case *metasrvpb.StartProcedureRequest_DrainNode:
		return nodeText("drain", p.DrainNode.GetNodeId())
	case *metasrvpb.StartProcedureRequest_RemoveNode:
		return nodeText("remove", p.RemoveNode.GetNodeId()) + suffixIf(p.RemoveNode.GetForce(), "force") + suffixIf(p.RemoveNode.GetAcceptDataLoss(), "accepts the loss of data")
	case *metasrvpb.StartProcedureRequest_SetTableReplicas:
		return fmt.Sprintf("table %s: %d replicas", tableText(p.SetTableReplicas.GetTableName()), p.SetTableReplicas.GetReplicas())
	}
	return ""
}

// describeSchedulerChange describes the settings change in r. Scheduler settings contain no
// secrets, so they are printed in full.
func describeSchedulerChange(r *metasrvpb.ConfigureSchedulerRequest) string {
	switch c := r.GetChange().(type) {
	case *metasrvpb.ConfigureSchedulerRequest_Policy:
		return "policy " + enumText(c.Policy.GetPolicy().String(), "SCHEDULER_POLICY_") + ": " + enumText(c.Policy.GetMode().String(), "POLICY_MODE_")
	case *metasrvpb.ConfigureSchedulerRequest_Limits:
		return "limits " + messageText(c.Limits)
	case *metasrvpb.ConfigureSchedulerRequest_Windows:
		return "windows " + messageText(c.Windows)
	case *metasrvpb.ConfigureSchedulerRequest_Rule:
		return "rule " + messageText(c.Rule)
	case *metasrvpb.ConfigureSchedulerRequest_RemoveRule:
		return "remove the rule " + c.RemoveRule
	case *metasrvpb.ConfigureSchedulerRequest_Pause:
		return strings.TrimSpace("pause " + messageText(c.Pause))
	case *metasrvpb.ConfigureSchedulerRequest_Resume:
		return "resume"
	case *metasrvpb.ConfigureSchedulerRequest_ExcludeTable:
		return "exclude " + messageText(c.ExcludeTable)
	case *metasrvpb.ConfigureSchedulerRequest_IncludeTable:
		return "include " + messageText(c.IncludeTable)
	}
	return ""
}

// messageText formats m as protobuf text, and collapses the double spaces that protobuf inserts at
// random.
func messageText(m proto.Message) string { return strings.Join(strings.Fields(fmt.Sprint(m)), " ") }

func tableText(t *metasrvpb.TableName) string {
	return t.GetCatalogName() + "." + t.GetSchemaName() + "." + t.GetTableName()
}

func tableWithID(name *metasrvpb.TableName, id uint64) string {
	if name == nil {
		return fmt.Sprintf("table %d", id)
	}
	return "table " + tableText(name) + suffixIf(id != 0, fmt.Sprint("id ", id))
}

func nodeText(before string, id uint64) string {
	if id == 0 {
		return ""
	}
	return fmt.Sprintf("%s node %d", before, id)
}

func suffixIf(set bool, text string) string {
	if !set {
		return ""
	}
	return " (" + text + ")"
}

func durationText(ms uint64) string { return (time.Duration(ms) * time.Millisecond).String() }

func enumText(value, prefix string) string {
	return strings.ToLower(strings.TrimPrefix(value, prefix))
}

// keyText returns key as a quoted string, truncated to 100 bytes.
func keyText(key []byte) string {
	const maxBytes = 100
	if len(key) > maxBytes {
		return strconv.Quote(string(key[:maxBytes])) + "…"
	}
	return strconv.Quote(string(key))
}

// ReasonOf returns the justification that the caller gave in req, or "" if there is none.
func ReasonOf(req any) string {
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

// describeRecovery names the first regions of a request, and says whether it is a preview.
func describeRecovery(r *metasrvpb.RecoverRegionsRequest) string {
	return describeRegions(r.GetRegionIds()) + suffixIf(r.GetRecreateEmpty(), "recreate empty") +
		suffixIf(r.GetAcceptDataLoss(), "accepts data loss") + suffixIf(!r.GetAcceptDataLoss(), "preview")
}

func describeRegions(ids []uint64) string {
	const maxNamed = 8
	var named []string
	for i, id := range ids {
		if i == maxNamed {
			named = append(named, fmt.Sprintf("%d more", len(ids)-i))
			break
		}
		named = append(named, metasrv.RegionID(id).String())
	}
	return "regions " + strings.Join(named, ", ")
}

func describeStop(nodes []uint64, members []string) string {
	var named []string
	for _, id := range nodes {
		named = append(named, fmt.Sprint("node ", id))
	}
	for _, id := range members {
		named = append(named, "member "+id)
	}
	return "stop of " + strings.Join(named, ", ")
}

func describeCohort(store uint64, program string) string {
	return fmt.Sprintf("cohort of store %d and program %s", store, keyText([]byte(program)))
}
