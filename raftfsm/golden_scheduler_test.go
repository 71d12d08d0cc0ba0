package raftfsm

import (
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// goldenRetriesAndPools has the backoff of a policy and advice for pools, which version 5 added.
func goldenRetriesAndPools(g *goldenLog) {
	const (
		capacity     = metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_CAPACITY
		auto, advise = metasrvpb.PolicyMode_POLICY_MODE_AUTO, metasrvpb.PolicyMode_POLICY_MODE_ADVISE
		cause        = metasrvpb.AdviceCause_ADVICE_CAUSE_BUSY_REPLICAS
	)
	for _, p := range []*metasrvpb.PolicySetting{
		{Mode: auto, Retry: &metasrvpb.PolicyRetry{LastAtMs: 3, BackoffMs: 2}},
		{Mode: auto, Reason: "keeps the backoff"},
		{Mode: advise, SetBack: true, Reason: "keeps the backoff"},
		{Mode: advise, Reason: "resets the backoff"},
		{Mode: advise, SetBack: true, Retry: &metasrvpb.PolicyRetry{NextAtMs: 9, BackoffMs: 4}},
	} {
		p.Policy = capacity
		g.add(cmd(storagepb.CommandKind_COMMAND_KIND_CONFIGURE_SCHEDULER, &storagepb.ConfigureScheduler{Change: &storagepb.ConfigureScheduler_Policy{Policy: p}}))
	}
	g.add(cmd(storagepb.CommandKind_COMMAND_KIND_RECORD_DECISIONS, &storagepb.RecordDecisions{Decisions: []*metasrvpb.Decision{{
		Policy: capacity, Kind: metasrvpb.DecisionKind_DECISION_KIND_ADD_NODE, State: metasrvpb.DecisionState_DECISION_STATE_PROPOSED, Cause: cause,
		NeededNodes: 2, NeededPools: []*metasrvpb.PoolNeed{{
			Count: 2, Zone: "c", Labels: map[string]string{"tier": "hot", "disk": "ssd"}, ForbiddenLabels: []string{"rack=1"},
			Abilities: []metasrvpb.Ability{metasrvpb.Ability_ABILITY_TTL}, Cause: cause, Datanodes: 3, Capacity: 3000,
		}},
	}}}))
}
