package conformance

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/config"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// SharedScenarios returns the scenarios for a datanode on shared storage, which replace all others.
// The later ones can't pass if the first fails.
func SharedScenarios() []Scenario {
	return []Scenario{
		{"creation", "a table is created, written and read, also with wrong routes", checkSharedCreation},
		{"wipe", "all datanodes are replaced by new ones with empty disks", checkWipe},
		{"outage", "metasrv is away for longer than a lease", checkSharedOutage},
		{"late-put", "a PUT arrives after a failover and a garbage collection", checkLatePut},
		{"late-delete", "a DELETE arrives after a failover and a garbage collection", checkLateDelete},
		{"late-opener", "a new owner stalls while it opens, until it is replaced", checkLateOpener},
		{"lost-put", "PUTs, and responses to PUTs, are lost", checkLostPut},
		{"lost-region", "the objects of a region vanish", checkLostRegion},
		{"other-store", "a datanode starts on a wrong bucket", checkOtherStore},
		{"bad-store", "a datanode starts on a store that ignores conditions", checkBadStore},
		{"move", "an owner's node is drained, and must delete nothing", checkMove},
		{"purge", "a dropped table is deleted from the store", checkPurge},
		{"restore", "metasrv is restored from an old backup, and all disks are lost", checkSharedRestore},
	}
}

func (c Config) sharedGaps() []Gap {
	return []Gap{
		{Rule: API, Message: "concurrent clients, deletes, and commands that are not idempotent"},
		{Rule: Instruction, Message: "outdated instructions, and replies to open_shared_regions"},
		{Rule: Lease, Message: "an opening without a lease, and a lease that ends during a request"},
		{Rule: Fence, Message: fmt.Sprintf("garbage collection, if the datanode keeps %d MiB of log or more (--log-mib)", c.LogMiB)},
		{Rule: Store, Message: "damaged objects, and shared_store_error"},
		{Message: "optional parts, such as load and the orderly stop"},
	}
}

func (c *cluster) createSharedTable(name string) *table {
	request := frontend.KeyValueTable(name, 1, 1)
	request.Storage = metasrvpb.StorageKind_STORAGE_KIND_SHARED
	return c.createTable(request)
}

// prefix begins the keys of the table's objects.
func (t *table) prefix() string {
	return fmt.Sprintf("%d/%d/", t.c.admin.ClusterID(), t.created.GetTable().GetId())
}

func (t *table) objects() []string {
	keys, err := t.c.store.keys(t.prefix())
	t.c.must(err)
	return keys
}

// owner returns the owner once it serves reads.
func (t *table) owner() target {
	return t.await(Instruction, "the owner has opened the region", func(all []target) error { return t.tryRead(Durability, all[0], t.acknowledged[0]) })[0]
}

// wipe replaces all nodes by new processes with empty folders.
func (c *cluster) wipe() {
	for _, n := range c.nodes {
		n.dir += "-empty"
	}
	c.restartAll()
}

func checkSharedCreation(c *cluster) {
	t := c.createSharedTable("t")
	t.verify(API)
	if len(t.objects()) == 0 {
		c.must(Store.broken("writes were acknowledged, but the bucket has no object below %s", t.prefix()))
	}
	owner := t.owner()
	wrongRoutes, outdated := owner.wrongRoutes(), owner.wrongRoutes()["replica_id"]
	outdated.route.ReplicaId, outdated.route.LeaderEpoch = owner.route.GetReplicaId(), owner.route.GetLeaderEpoch()+1
	wrongRoutes["leader_epoch"] = outdated
	for field, wrong := range wrongRoutes {
		t.mustRefuse(Route, wrong, "its route has another "+field)
		t.mustRefuseRead(Route, wrong, "its route has another "+field)
	}
	c.await(API, "CreateReplica can be repeated", t.tryCreateAgain)
	t.verify(KeepData)
}

func checkWipe(c *cluster) {
	t := c.createSharedTable("t")
	r := t.newRegister()
	for _, when := range []string{"after all disks were wiped", "after a garbage collection, and after all disks were wiped"} {
		earlier := r.overwrite()
		r.overwrite()
		c.wipe()
		t.verify(Durability)
		r.verify(Durability, when)
		r.verifyRetry(earlier, when)
		t.collectGarbage(t.owner())
	}
	c.wipe()
	t.verify(Durability)
}

func checkSharedOutage(c *cluster) {
	t := c.createSharedTable("t")
	owner := t.owner()
	c.setCut(true, c.nodes...)
	c.sleep(leaseLength + leaseLength/2)
	t.mustRefuse(Lease, owner, "its lease has expired")
	t.mustRefuseRead(Lease, owner, "its lease has expired")
	c.setCut(false, c.nodes...)
	t.writeSome(Heartbeat)
	t.verify(Durability)
}

func checkLostRegion(c *cluster) {
	t := c.createSharedTable("t")
	for _, n := range c.nodes {
		n.kill()
	}
	_, err := c.store.backend.DeleteMulti(mainBucket, t.objects()...)
	c.must(err)
	c.startNodes(c.nodes...)
	c.await(Instruction, "a new owner looks for the region in the store", func() error {
		if c.relay.lastInstructionError() != "" {
			return nil
		}
		if all, err := t.replicas(); err == nil {
			t.mustRefuse(Store, all[0], "the store lacks the region, which it must not create again")
		}
		return errors.New("no datanode has replied with an error")
	})
}

// storeID returns the shared_store_id with which n has registered, or 0.
func (c *cluster) storeID(n *node) (id uint64) {
	c.relay.with(n.id, func(l *link) { id = l.storeID })
	return id
}

func checkOtherStore(c *cluster) {
	t := c.createSharedTable("t")
	owner := t.owner()
	others := c.others(owner.node)
	if c.storeID(others[0]) != c.storeID(owner.node) {
		c.must(Store.broken("nodes %d and %d have the same bucket, but not the same shared_store_id", others[0].id, owner.id))
	}
	stray := others[0]
	stray.kill()
	stray.bucket = otherBucket
	// Check the heartbeat itself, because metasrv may refuse it, and the process then ends.
	mainStore := c.storeID(owner.node)
	c.relay.intercept(func(request *metasrvpb.HeartbeatRequest) error {
		if request.GetPeer().GetId() == stray.id && request.GetIncarnation() == 0 && request.GetNode().GetSharedStoreId() == mainStore {
			return Store.broken("nodes %d and %d have different buckets, but the same shared_store_id", stray.id, owner.id)
		}
		return nil
	})
	c.startNodes(stray)
	owner.kill()
	t.writeSome(Instruction)
	t.verify(Durability)
}

func checkBadStore(c *cluster) {
	t := c.createSharedTable("t")
	if c.store.count(func(r storeRequest) bool { return r.conditional && r.is(putOp, t.prefix()) }) == 0 {
		c.remark = "not checked: the datanode writes its regions without conditions"
		return
	}
	n := c.others(t.owner().node)[0]
	n.kill()
	ofNode := func(r storeRequest) bool { return r.node == n.id }
	before := c.store.count(ofNode)
	c.store.treatIf(ignoreCondition, ofNode)
	c.relay.expectProcess(n.id, c.storageOf(n))
	process := c.startProcess(n, fmt.Sprint("node-", n.id))
	c.cleanups = append(c.cleanups, func() { killGroup(process) })
	c.await(Store, fmt.Sprintf("node %d reads its store", n.id), func() error {
		if c.store.count(ofNode) == before {
			return errors.New("it has sent no request")
		}
		return nil
	})
	for began := time.Now(); !process.Exited() && time.Since(began) < 3*leaseLength; c.sleep(pollInterval) {
		if c.storeID(n) != 0 {
			c.must(Store.broken("node %d has registered, although its store ignores If-None-Match and If-Match", n.id))
		}
	}
}

func checkMove(c *cluster) {
	t := c.createSharedTable("t")
	old := t.owner()
	var newest string // a garbage collection may end after the handover, but keeps this object
	c.store.setTreatment(func(r storeRequest) treatment {
		if r.node == old.id && r.is(putOp, t.prefix()) {
			newest = r.keys[0]
		} else if r.node == old.id && r.is(deleteOp, t.prefix()) && (newest == "" || slices.Contains(r.keys, newest)) {
			c.relay.with(old.id, func(l *link) {
				if replica := l.replicas[old.route.GetReplicaId()]; replica != nil && replica.GetDemoted() {
					c.fail(KeepData.broken("node %d has deleted %s after it had handed the region over", old.id, r.keys[0]))
				}
			})
		}
		return serve
	})
	c.drain(old.node)
	c.awaitDropped(old.node)
	t.writeSome(Instruction)
	c.sleep(leaseLength / 2) // for deletions in the background
	c.wipe()
	t.verify(KeepData)
}

func checkPurge(c *cluster) {
	t, kept := c.createSharedTable("t"), c.createSharedTable("kept")
	_, err := c.admin.Router().Delete(c.ctx, &metasrvpb.DeleteRequest{TableName: t.name, Purge: true})
	c.must(err)
	c.await(Purge, "the dropped table has no objects", func() error {
		if keys := t.objects(); len(keys) > 0 {
			return fmt.Errorf("%d are left, such as %s", len(keys), keys[0])
		}
		return nil
	})
	c.await(Purge, "a node reports that it has purged the table", func() error {
		if !slices.Contains(c.relay.purgedTables(), t.created.GetTable().GetId()) {
			return errors.New("no StoreTaskResult says so")
		}
		return nil
	})
	c.wipe()
	if t.tryCreateAgain() == nil {
		c.must(Purge.broken("a late CreateReplica has created a region of the purged table %s", metasrv.TableID(t.created.GetTable().GetId())))
	}
	kept.verify(KeepData)
}

func checkSharedRestore(c *cluster) {
	before := c.createSharedTable("before")
	backup := c.backUp()
	c.wipe() // raises the epoch above the backup's
	before.writeSome(Instruction)
	after := c.createSharedTable("after")
	for _, n := range c.nodes {
		n.kill()
	}
	c.restore(backup)
	c.wipe()
	c.Timeout += config.MaxExtendedLease(leaseLength) // the killed processes may have had long leases
	for _, t := range []*table{before, after} {
		t.writeSome(Describe)
		t.verify(KeepData)
	}
}
