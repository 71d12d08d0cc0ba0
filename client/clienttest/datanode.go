// Package clienttest supports end-to-end tests of metasrv. It provides fake datanodes that store no
// rows, and helpers that create tables on them as a frontend would.
package clienttest

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/client"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Datanode sends heartbeats for replicas that exist only in its memory. It executes DropRegion and
// refuses all other instructions.
type Datanode struct {
	ID       uint64
	t        testing.TB
	task     *client.HeartbeatTask
	done     chan error
	cancel   context.CancelFunc
	stopOnce sync.Once

	mu               sync.Mutex
	replicas         map[uint64]*metasrvpb.RegionStat
	failInstructions bool
	// rcus and wcus are the read and write capacity units that each replica reports per heartbeat.
	rcus, wcus uint64
}

// heartbeatInterval is the time between heartbeats until metasrv sets another interval.
const heartbeatInterval = 50 * time.Millisecond

// StartDatanode registers a datanode with the cluster of c, and sends heartbeats until the test
// ends.
func StartDatanode(t testing.TB, c *client.Client, id uint64) *Datanode {
	t.Helper()
	d := &Datanode{ID: id, t: t, replicas: map[uint64]*metasrvpb.RegionStat{}, done: make(chan error, 1)}
	registered := make(chan struct{})
	var once sync.Once
	d.task = client.NewHeartbeatTask(c, client.HeartbeatConfig{
		Peer:          &metasrvpb.Peer{Id: id, Addr: fmt.Sprintf("127.0.0.1:%d", 10_000+id)},
		NodeInfo:      &metasrvpb.NodeInfo{Role: metasrvpb.NodeRole_NODE_ROLE_DATANODE, StorageUuid: fmt.Sprintf("storage-%d", id)},
		Interval:      heartbeatInterval,
		Collect:       d.collect,
		OnInstruction: d.execute,
		OnRegistered:  func(uint64) { once.Do(func() { close(registered) }) },
	})
	ctx, end := context.WithCancel(context.Background())
	d.cancel = end
	go func() { d.done <- d.task.Run(ctx) }()
	t.Cleanup(d.Stop)
	select {
	case <-registered:
	case err := <-d.done:
		d.done <- nil // so that Stop doesn't block
		t.Fatalf("datanode %d: %v", id, err)
	case <-time.After(30 * time.Second):
		t.Fatalf("datanode %d was not registered within 30 s", id)
	}
	return d
}

// Stop stops sending heartbeats.
func (d *Datanode) Stop() {
	d.stopOnce.Do(func() {
		d.cancel()
		if err := <-d.done; err != nil {
			d.t.Errorf("datanode %d: %v", d.ID, err)
		}
	})
}

// Incarnation returns the number that metasrv assigned to this datanode process at registration.
func (d *Datanode) Incarnation() uint64 { return d.task.Incarnation() }

// Create adds a replica to the datanode, as if a frontend had requested it.
func (d *Datanode) Create(region, replica, epoch, conf uint64) {
	d.mu.Lock()
	d.replicas[region] = &metasrvpb.RegionStat{RegionId: region, ReplicaId: replica, LeaderEpoch: epoch, ConfVersion: conf}
	d.mu.Unlock()
	d.task.Beat()
}

// Replicas returns the datanode's replica ids, keyed by region id.
func (d *Datanode) Replicas() map[uint64]uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	have := map[uint64]uint64{}
	for region, r := range d.replicas {
		have[region] = r.ReplicaId
	}
	return have
}

// SetLoad sets the read and write capacity units that each replica reports per heartbeat.
func (d *Datanode) SetLoad(rcus, wcus uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.rcus, d.wcus = rcus, wcus
}

// FailInstructions makes the datanode fail every instruction, until it is called with false.
func (d *Datanode) FailInstructions(fail bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.failInstructions = fail
}

func (d *Datanode) collect(context.Context) (client.HeartbeatReport, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	replicas := uint64(len(d.replicas))
	report := client.HeartbeatReport{NodeStat: &metasrvpb.NodeStat{RegionNum: replicas, Rcus: d.rcus * replicas, Wcus: d.wcus * replicas}}
	for _, r := range d.replicas {
		r = proto.CloneOf(r)
		r.Rcus, r.Wcus = d.rcus, d.wcus
		report.RegionStats = append(report.RegionStats, r)
	}
	return report, nil
}

func (d *Datanode) execute(_ context.Context, instruction *metasrvpb.Instruction) error {
	drop := instruction.GetDropRegion()
	if drop == nil {
		return errors.New("unknown instruction")
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	have := d.replicas[drop.RegionId]
	switch {
	case d.failInstructions:
		return errors.New("deaf")
	case have != nil && have.ReplicaId != drop.ReplicaId:
		return fmt.Errorf("replica %d is here, not %d", have.ReplicaId, drop.ReplicaId)
	}
	delete(d.replicas, drop.RegionId)
	return nil
}
