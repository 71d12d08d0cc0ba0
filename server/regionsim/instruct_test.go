package regionsim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// instruct executes an instruction of metasrv. It refuses instructions for another replica. It also
// refuses instructions with an older epoch or configuration than the replica's.
func (p *process) instruct(ctx context.Context, i *metasrvpb.Instruction) (err error) {
	if err := p.awaitResume(); err != nil {
		return err
	}
	if !sleep(ctx, 5*time.Millisecond) {
		return ctx.Err()
	}
	p.n.c.mu.Lock()
	defer p.n.c.mu.Unlock()
	defer func() { p.n.hasFailed = p.n.hasFailed || err != nil }()
	if p.n.refuses != nil {
		return p.n.refuses
	}
	switch i := i.GetInstruction().(type) {
	case *metasrvpb.Instruction_PromoteRegion:
		return p.promote(i.PromoteRegion)
	case *metasrvpb.Instruction_DemoteRegion:
		return p.demote(i.DemoteRegion)
	case *metasrvpb.Instruction_CatchUpRegion:
		return p.catchUp(i.CatchUpRegion)
	case *metasrvpb.Instruction_AddLearner:
		return p.addLearner(i.AddLearner)
	case *metasrvpb.Instruction_OpenRegion:
		return p.open(i.OpenRegion)
	case *metasrvpb.Instruction_DropRegion:
		return p.drop(i.DropRegion)
	}
	return errors.New("this datanode does not know the instruction")
}

// replica returns the replica that an instruction names.
func (p *process) replica(region, id uint64) (*replica, error) {
	r := p.disk.replicas[region]
	if r == nil || r.id != id || !p.isOpen(region) {
		return nil, fmt.Errorf("region %d, replica %d: %w", region, id, errNotHere)
	}
	return r, nil
}

// checkWritable returns an error if the disk accepts no writes.
func (p *process) checkWritable() error {
	if p.n.full || p.n.readOnly {
		return errDisk
	}
	return nil
}

// open passes the configuration to a region leader, which may be unable to store it.
func (p *process) open(i *metasrvpb.OpenRegion) error {
	config := i.GetConfig()
	r, err := p.replica(config.GetRegionId(), i.GetReplicaId())
	if err != nil {
		return err
	}
	if l := p.led[r.region]; l != nil && l.epoch == config.GetLeaderEpoch() {
		l.configure(config)
	}
	return p.checkWritable()
}

// promote makes a replica the region leader. The epoch must be on disk before the leader uses it.
func (p *process) promote(i *metasrvpb.PromoteRegion) error {
	config := i.GetConfig()
	r, err := p.replica(config.GetRegionId(), i.GetReplicaId())
	if err != nil {
		return err
	}
	if err := r.checkNotStale(config.GetLeaderEpoch(), config.GetConfVersion()); err != nil {
		return err
	}
	if config.GetLeaderEpoch() <= p.outdated[r.region] {
		return errSetBack
	}
	if l := p.led[r.region]; l != nil && l.epoch == config.GetLeaderEpoch() {
		l.configure(config)
	}
	p.stopLeading(r.region, config.GetLeaderEpoch())
	if err := p.checkWritable(); err != nil {
		return err
	}
	if r.role != leaderRole || config.GetLeaderEpoch() > r.epoch {
		r.role, r.start = leaderRole, len(r.log)
	}
	r.demoted = false
	r.applyConfig(config)
	p.lead(r)
	return nil
}

// demote ends a leadership. After that, the replica acknowledges no writes in this epoch.
func (p *process) demote(i *metasrvpb.DemoteRegion) error {
	config := i.GetConfig()
	r, err := p.replica(config.GetRegionId(), i.GetReplicaId())
	if err != nil {
		return err
	}
	if err := r.checkNotStale(config.GetLeaderEpoch(), config.GetConfVersion()); err != nil {
		return err
	}
	p.stopLeading(r.region, config.GetLeaderEpoch()+1)
	if err := p.checkWritable(); err != nil {
		return err
	}
	if config.GetLeaderReplicaId() != i.GetReplicaId() {
		r.followIn(config)
		return nil
	}
	r.demoted = r.role == leaderRole
	r.applyConfig(config)
	return nil
}

// followIn makes a replica follow the leader of a configuration.
func (r *replica) followIn(config *metasrvpb.RegionConfig) {
	r.role, r.demoted = followerRole, false
	for _, c := range config.GetReplicas() {
		if c.GetReplicaId() == r.id && c.GetLearner() {
			r.role = learnerRole
		}
	}
	r.applyConfig(config)
}

func (p *process) catchUp(i *metasrvpb.CatchUpRegion) error {
	config := i.GetConfig()
	r, err := p.replica(config.GetRegionId(), i.GetReplicaId())
	if err != nil {
		return err
	}
	if err := r.checkNotStale(config.GetLeaderEpoch(), config.GetConfVersion()); err != nil {
		return err
	}
	p.stopLeading(r.region, config.GetLeaderEpoch()+1)
	if err := p.checkWritable(); err != nil {
		return err
	}
	r.followIn(config)
	return nil
}

// addLearner creates an empty replica. The region leader then sends the log to it.
func (p *process) addLearner(i *metasrvpb.AddLearner) error {
	config := i.GetConfig()
	region := config.GetRegionId()
	if r := p.disk.replicas[region]; r != nil {
		if r.id == i.GetReplicaId() {
			return nil
		}
		return cmp.Or(p.checkWritable(), fmt.Errorf("region %d: replica %d is here", region, r.id))
	}
	if err := p.checkWritable(); err != nil {
		return err
	}
	r := &replica{region: region, id: i.GetReplicaId(), role: learnerRole, table: i.GetTable()}
	r.applyConfig(config)
	p.disk.replicas[region] = r
	return nil
}

func (p *process) drop(i *metasrvpb.DropRegion) error {
	r := p.disk.replicas[i.GetRegionId()]
	if r == nil {
		return nil
	}
	if r.id != i.GetReplicaId() {
		return fmt.Errorf("region %d: replica %d is here", r.region, r.id)
	}
	if err := r.checkNotStale(i.GetLeaderEpoch(), i.GetConfVersion()); err != nil {
		return err
	}
	if p.n.readOnly {
		return errDisk
	}
	p.stopLeading(r.region, r.epoch+1)
	delete(p.disk.replicas, r.region)
	delete(p.opens, r.region)
	p.n.c.checkDrop(p.n, r)
	return nil
}
