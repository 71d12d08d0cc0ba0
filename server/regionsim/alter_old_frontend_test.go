package regionsim

import (
	"context"
	"errors"
	"sync"
	"testing"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog/schema"
	"github.com/metasrv/metasrv/client"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func (c *scenario) registerFrontend(id uint64, abilities ...metasrvpb.Ability) {
	ctx, end := context.WithCancel(c.ctx)
	defer end()
	_ = client.NewHeartbeatTask(c.operator, client.HeartbeatConfig{ // it ends with ctx
		Peer:         &metasrvpb.Peer{Id: id, Addr: "frontend:4001"},
		NodeInfo:     &metasrvpb.NodeInfo{Role: metasrvpb.NodeRole_NODE_ROLE_FRONTEND, Abilities: abilities},
		OnRegistered: func(uint64) { end() },
	}).Run(ctx)
}

// An old frontend would write the values of the new column into the former one.
func TestColumnNameIsReusedOnlyAfterReplicasHaveRetiredIt(t *testing.T) {
	for name, steps := range map[string]struct{ retire, reuse *metasrvpb.TableChange }{
		"drop and add":    {schema.DropColumn("a"), addField("a")},
		"drop and rename": {schema.DropColumn("a"), schema.RenameColumn("b", "a")},
		"rename and add":  {schema.RenameColumn("a", "c"), addField("a")},
	} {
		t.Run(name, func(t *testing.T) {
			runScenario(t, 1, noRepairs, func(t *testing.T, c *scenario) {
				n := c.leaderOf(c.table("t", 2, 1, func(r *metasrvpb.CreateRequest) {
					r.Schema.Columns = append(r.Schema.Columns, field("a"), field("b"))
				})[0])
				c.registerFrontend(101)
				if _, err := c.tryAlter("t", steps.retire, steps.reuse); !errors.Is(err, metasrv.ErrNodeLacksAbility) {
					t.Fatalf("both steps in one change: %v", err)
				}
				setMisses(schemaInstructions, n)
				c.alter("t", addField("new")) // no name is retired yet
				c.alter("t", steps.retire)
				c.wantAlterRefused("t", steps.reuse, metasrv.ErrNodeLacksAbility, "node 1 has", "frontend 101")
				c.alter("t", schema.DropColumn("new"))
				setMisses(nil, n)
				c.changeLeader()
				c.alter("t", steps.reuse)
			})
		})
	}
}

func TestColumnNameIsReusedAtOnceWithNewFrontends(t *testing.T) {
	runScenario(t, 1, noRepairs, func(_ *testing.T, c *scenario) {
		setMisses(schemaInstructions, c.leaderOf(c.table("t", 1, 1)[0]))
		c.registerFrontend(101, metasrvpb.Ability_ABILITY_ALTER)
		c.registerFrontend(102, metasrvpb.Ability_ABILITY_REPARTITION)
		c.alter("t", addField("a"))
		c.alter("t", schema.DropColumn("a"), addField("a"))
		c.alter("t", addField("b"))
		c.wantFields("t", "a#4 b#5")
	})
}

// The follower could return and lead with the former column.
func TestColumnNameWaitsUntilADeadFollowerIsOutOfSync(t *testing.T) {
	runScenario(t, 2, noRepairs, func(_ *testing.T, c *scenario) {
		leader, followers, _ := c.roles(c.table("t", 1, 2)[0])
		c.registerFrontend(101)
		c.alter("t", addField("a"))
		followers[0].kill()
		c.alter("t", schema.DropColumn("a"))
		c.wantAlterRefused("t", addField("a"), metasrv.ErrNodeLacksAbility)
		leader.change(func() { c.neverShrink = false })
		c.alter("t", addField("a"))
		c.wantFields("t", "a#4")
	})
}

func TestConcurrentChangesSucceedBesideAnOldFrontend(t *testing.T) {
	runScenario(t, 1, noRepairs, func(t *testing.T, c *scenario) {
		c.table("t", 1, 1)
		c.registerFrontend(101)
		var callers sync.WaitGroup
		for range 8 {
			callers.Go(func() {
				if _, err := c.tryAlter("t", schema.EnsureColumn(field("a"))); err != nil {
					t.Error(err)
				}
			})
		}
		callers.Wait()
		c.wantFields("t", "a#3")
	})
}
