package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/internal/devtools/seed"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// A minority loses its folders again and again, while any member is killed or cut off. The cluster
// becomes whole without an operator, and has each acknowledged write. Then machines are replaced by
// others with new addresses.
func TestAutoSchedules(t *testing.T) {
	suite.Simulation(t)
	first, count := seed.Base(t), number(t, "SCHEDULES", 2)
	if one, ok := seed.ToReplay(t); ok {
		first, count = one, 1
	}
	for s := first; s < first+count; s++ {
		t.Run(fmt.Sprint("SEED=", s), func(t *testing.T) {
			inAutoCluster(t, func(_ *testing.T, c *autoCluster) { c.runSchedule(rand.New(rand.NewPCG(s, 0))) })
		})
	}
}

func (c *autoCluster) runSchedule(r *rand.Rand) {
	size := 3 + 2*r.IntN(2)
	c.config.Autopilot.ExpectedMembers = size
	for from := range size {
		for to := range size {
			c.base.net.Delay(ipOf(from), ipOf(to), time.Duration(r.IntN(30))*time.Millisecond)
		}
	}
	cl := c.client()
	defer cl.Close()
	var acknowledged []string
	var writer sync.WaitGroup
	ctx, stop := context.WithCancel(c.t.Context())
	writer.Go(func() { acknowledged = writeKeys(ctx, cl) })
	defer writer.Wait()
	defer stop()

	c.start(r.Perm(size)...)
	c.disturb(r, size, r.Perm(size)[:1]) // the cluster begins with three voters
	c.awaitVoters(size)
	c.disturb(r, size, r.Perm(size)[:size/2])
	c.awaitVoters(size)
	c.replaceMachines(r, size)
	stop()
	writer.Wait()
	put(c.t, cl, "last")
	for _, key := range append(acknowledged, "last") {
		if response, err := cl.Store().Range(c.t.Context(), &metasrvpb.RangeRequest{Key: []byte(key)}); len(response.GetKvs()) != 1 {
			c.t.Fatalf("key %s is lost: %v", key, err)
		}
	}
}

// disturb injects faults into the first size machines. Only the victims lose their folders.
func (c *autoCluster) disturb(r *rand.Rand, size int, victims []int) {
	pause := func() { time.Sleep(time.Duration(r.Int64N(int64(time.Second << r.IntN(4))))) }
	for range 8 {
		pause()
		switch i := r.IntN(size); r.IntN(4) {
		case 0:
			i = victims[i%len(victims)]
			c.t.Log(time.Now().Format(time.StampMilli), "wipe", c.id(i))
			c.wipe(i)
			c.start(i)
		case 1:
			c.t.Log(time.Now().Format(time.StampMilli), "cut", c.id(i))
			c.base.net.Cut(ipOf(i))
			pause()
			c.base.net.Heal(ipOf(i))
		default:
			c.t.Log(time.Now().Format(time.StampMilli), "kill", c.id(i))
			c.start(i)
		}
	}
}

// replaceMachines acts as an autoscaling group. It replaces the next machine as soon as the last
// new one is ready. Meanwhile the cluster never has fewer than size voters.
func (c *autoCluster) replaceMachines(r *rand.Rand, size int) {
	current := c.allMachines()[:size]
	for next := size; next < size+2; next++ {
		i := r.IntN(size)
		c.t.Log(time.Now().Format(time.StampMilli), "replace", c.id(current[i]))
		c.kill(current[i])
		current[i] = next
		c.start(next)
		if r.IntN(2) == 0 {
			time.Sleep(time.Duration(r.Int64N(int64(15 * time.Second))))
			cut := ipOf(current[r.IntN(size)])
			c.t.Log(time.Now().Format(time.StampMilli), "cut", cut)
			c.base.net.Cut(cut)
			time.Sleep(time.Duration(r.Int64N(int64(5 * time.Second))))
			c.base.net.Heal(cut)
		}
		c.await("the new machine is ready", func() bool {
			if voters := c.voters(); len(voters) > 0 && len(voters) < size {
				c.t.Fatalf("the cluster has shrunk to %v", voters)
			}
			return c.passesReadyz(next)
		})
	}
	c.awaitMachines(current...)
}

// writeKeys writes new keys until ctx is done, and returns the acknowledged ones.
func writeKeys(ctx context.Context, cl *client.Client) (acknowledged []string) {
	for i := 0; ctx.Err() == nil; i++ {
		key := fmt.Sprint("key", i)
		if _, err := cl.Store().Put(ctx, &metasrvpb.PutRequest{Key: []byte(key)}); err == nil {
			acknowledged = append(acknowledged, key)
		}
		time.Sleep(200 * time.Millisecond)
	}
	return acknowledged
}
