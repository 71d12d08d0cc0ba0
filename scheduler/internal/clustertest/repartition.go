package clustertest

import (
	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/procedure"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
)

// EnableSplits lets the datanode split and merge regions, which takes no time. sample responds to
// requests for keys.
func (d *Datanode) EnableSplits(sample func(*metasrvpb.SampleKeys) *metasrvpb.KeySample) {
	d.info.Abilities, d.sample = []metasrvpb.Ability{metasrvpb.Ability_ABILITY_REPARTITION}, sample
}

// addRepartitionReports adds the requested key samples to req, and reports each target as a filled
// learner.
func (d *Datanode) addRepartitionReports(req *metasrvpb.HeartbeatRequest) error {
	if d.sample == nil {
		return nil
	}
	for _, request := range d.sampleRequests {
		sample := d.sample(request)
		sample.SampleId, req.KeySamples = request.SampleId, append(req.KeySamples, sample)
	}
	view := d.c.View()
	if !procedure.AnyRunning(view) {
		return nil
	}
	for _, stat := range req.RegionStats {
		id := metasrv.RegionID(stat.RegionId)
		route, err := router.Route(view, id.Table())
		if err != nil {
			return err
		}
		for _, target := range router.FindRegion(route, id).GetLineage().GetTargets() {
			if sources := target.Lineage.Sources; sources[0].RegionId == stat.RegionId {
				replica := uint64(router.TargetReplicaOn(target, uint64(d.id)))
				req.Fills = append(req.Fills, &metasrvpb.FillReport{RegionId: target.RegionId, ReplicaId: replica, Sources: sources, CaughtUp: true})
				req.RegionStats = append(req.RegionStats, &metasrvpb.RegionStat{
					RegionId: target.RegionId, ReplicaId: replica, Role: metasrvpb.ReplicaRole_REPLICA_ROLE_LEARNER, LeaderEpoch: 1, ConfVersion: 1,
				})
			}
		}
	}
	return nil
}
