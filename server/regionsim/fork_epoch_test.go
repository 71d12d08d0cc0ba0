package regionsim

import (
	"testing"
	"time"
)

// holdWrites waits for the write that n is doing, and makes n start no others until it restarts or
// release is called.
func (n *datanode) holdWrites(region uint64) (release func()) {
	for held := false; !held; time.Sleep(time.Millisecond) {
		n.change(func() {
			held = !n.process.writing[region]
			n.process.writing[region] = true
		})
	}
	return func() { n.change(func() { delete(n.process.writing, region) }) }
}

// The image lacks the last write of the old leader, and no heartbeat has reported that write. The
// old leader has already followed in the new epoch when its successor goes back to the image.
func TestLeaderIsPromotedAgainOnAnImage(t *testing.T) {
	runScenario(t, 2, noRepairs, func(_ *testing.T, c *scenario) {
		region := c.table("t", 1, 2)[0]
		c.awaitWrites(region)
		old, followers, _ := c.roles(region)
		successor := followers[0]
		release := old.holdWrites(region)
		image, writes := successor.backup(), c.writes(region)
		release()
		for c.writes(region) == writes {
			time.Sleep(time.Millisecond)
		}
		release = old.holdWrites(region)
		successor.holdWrites(region)
		c.start(transfer(region, successor.id))
		for successor.backup().replicas[region].epoch < 2 {
			time.Sleep(time.Millisecond)
		}
		time.Sleep(3 * time.Millisecond)
		resume := c.stopMetasrv()
		c.stopOnImages(tableOf(region), map[*datanode]*disk{successor: image})
		successor.start()
		release()
		resume()
		c.eventually("the old leader saves the write", func() bool { return len(old.backup().rollbacks) > 0 })
		c.awaitReplicated([]uint64{region}, 2, 0)
		c.wantSameLogs(region, old, successor)
	})
}

// The replaced leader still runs, and is the first that the restarted successor hears from.
func TestReplacedLeaderDoesNotVerifyAnImage(t *testing.T) {
	runScenario(t, 3, noRepairs, func(_ *testing.T, c *scenario) {
		region := c.table("t", 1, 3)[0]
		c.awaitWrites(region)
		old, followers, _ := c.roles(region)
		old.isolate()
		old.cutOff(true)
		time.Sleep(time.Second)
		images := c.images()
		c.awaitWrites(region)
		time.Sleep(10 * time.Second)
		successor, other := followers[0], followers[1]
		if c.leaderOf(region) != successor {
			successor, other = other, successor
		}
		c.deleteWatermarks(successor)
		resume := c.stopMetasrv()
		other.kill()
		successor.change(func() { successor.misses = allInstructions })
		c.stopOnImages(tableOf(region), map[*datanode]*disk{successor: images[successor]})
		successor.start()
		old.change(func() { delete(c.severed, pair(old.id, successor.id)) })
		resume()
		c.eventually("the image follows the replaced leader", func() bool {
			return len(successor.backup().replicas[region].log) == len(old.backup().replicas[region].log)
		})
		time.Sleep(time.Second)
		successor.change(func() { successor.misses, c.neverShrink = nil, false })
		c.eventually("the region has a fork", func() bool { return c.hasForks(region) })
		other.start()
		c.eventually("the other follower saves its writes", func() bool { return len(other.backup().rollbacks) > 0 })
		c.eventually("it is in sync", func() bool { return c.inSync(region, other) })
		c.wantSameLogs(region, successor, other)
	})
}
