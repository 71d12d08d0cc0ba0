package main

import (
	"fmt"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// followReason marks the mode of the capacity policy as set by the controller.
const followReason = program + " follows the advice"

// planSettings returns the next change of a cluster-wide setting.
func (o *snapshot) planSettings() step {
	if o.cluster == nil {
		return step{}
	}
	differs := func(wanted *uint64, current uint64) bool { return wanted != nil && *wanted != current }
	request := &metasrvpb.ConfigureRequest{}
	switch current := o.cluster.config; {
	case differs(o.cfg.stateQuota, current.GetStateQuotaBytes()):
		request.Change = &metasrvpb.ConfigureRequest_StateQuotaBytes{StateQuotaBytes: *o.cfg.stateQuota}
		return call("setting state-quota", metasrvClient.Configure, request)
	case differs(o.cfg.minInSync, uint64(max(1, current.GetMinInSyncReplicas()))):
		request.Change = &metasrvpb.ConfigureRequest_MinInSyncReplicas{MinInSyncReplicas: uint32(*o.cfg.minInSync)}
		return call("setting min-in-sync-replicas", metasrvClient.Configure, request)
	case differs(o.cfg.dropRetentionMs, current.GetDropRetentionMs()):
		request.Change = &metasrvpb.ConfigureRequest_DropRetentionMs{DropRetentionMs: *o.cfg.dropRetentionMs}
		return call("setting drop-retention", metasrvClient.Configure, request)
	case o.cfg.followsAdvice():
		return o.startFollowing()
	}
	return o.stopFollowing()
}

// startFollowing configures the capacity policy. If metasrv has set the policy back to advise, it
// waits until metasrv or a person turns it on again.
func (o *snapshot) startFollowing() step {
	if policy := o.cluster.capacity; !policy.GetSetBack() && policy.GetReason() != followReason {
		return setMode("letting the capacity policy act", modeAuto, followReason)
	}
	return o.setLimits()
}

// stopFollowing undoes startFollowing, and refuses the open advice. The mode changes last, because
// its reason shows that there is something to undo.
func (o *snapshot) stopFollowing() step {
	ownsMode := o.cluster.capacity.GetReason() == followReason
	switch {
	case !ownsMode && (o.datanodes == nil || o.datanodes.Annotations[advisedKey] == ""):
		return step{}
	case len(o.cluster.advice) > 0:
		return refuse(o.cluster.advice[0], "autoscaling was turned off")
	case ownsMode || o.cluster.capacity.GetSetBack() || o.cluster.capacity.GetMode() == modeAuto: // a setback and its retry replace the reason
		return firstOf(o.setLimits(), setMode("letting the capacity policy only advise", modeAdvise, "autoscaling was turned off"))
	}
	return o.setLimits()
}

func (o *snapshot) setLimits() step {
	low, high := uint32(o.cfg.minDatanodes), uint32(o.cfg.maxDatanodes)
	if current := o.cluster.scheduler; current.GetMinDatanodes() == low && current.GetMaxDatanodes() == high {
		return step{}
	}
	return call(fmt.Sprintf("setting min-datanodes %d and max-datanodes %d", low, high), metasrvClient.ConfigureScheduler, &metasrvpb.ConfigureSchedulerRequest{
		Change: &metasrvpb.ConfigureSchedulerRequest_Limits{Limits: &metasrvpb.SchedulerLimits{MinDatanodes: &low, MaxDatanodes: &high}},
	})
}

func setMode(text string, mode metasrvpb.PolicyMode, reason string) step {
	return call(text, metasrvClient.ConfigureScheduler, &metasrvpb.ConfigureSchedulerRequest{
		Change: &metasrvpb.ConfigureSchedulerRequest_Policy{Policy: &metasrvpb.PolicySetting{Policy: capacityPolicy, Mode: mode, Reason: reason}},
	})
}
