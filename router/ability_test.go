package router_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
)

func (c *cluster) announce(t *testing.T, id uint64, role metasrvpb.NodeRole, abilities ...metasrvpb.Ability) {
	cmd := &storagepb.RegisterNode{Peer: &metasrvpb.Peer{Id: id, Addr: "host:1"}, Info: &metasrvpb.NodeInfo{Role: role, Abilities: abilities}}
	if _, err := c.Propose(t.Context(), state.Proposal{Kind: register, Payload: cmd}); err != nil {
		t.Fatal(err)
	}
}

func TestReplicasNeedRequiredAbilities(t *testing.T) {
	const ttl = metasrvpb.Ability_ABILITY_TTL
	c := newCluster(t)
	c.announce(t, 1, 0, ttl)
	c.announce(t, 2, 0)
	c.announce(t, 3, 0, metasrvpb.Ability_ABILITY_ALTER)
	route := c.public("t", 1, 1, 2).Route
	err := router.RequireAbility(c.View(), route, ttl)
	if !errors.Is(err, metasrv.ErrNodeLacksAbility) || !strings.Contains(err.Error(), "datanode 2 at host:1") || route.RequiredAbilities != nil {
		t.Fatalf("with a follower that lacks the ability: %v, %v", err, route)
	}
	c.announce(t, 2, 0, ttl)
	if err := router.RequireAbility(c.View(), route, ttl); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Propose(t.Context(), state.Proposal{Kind: overwriteRoute, Payload: route}); err != nil {
		t.Fatal(err)
	}
	for _, want := range []error{metasrv.ErrNodeLacksAbility, nil} {
		if err := refusalOf(c.change(to(route.Regions[0], &storagepb.AddReplica{NodeId: 3, Incarnation: c.incarnation(3)}))[0]); !errors.Is(err, want) {
			t.Fatalf("a replica on node 3: %v, want %v", err, want)
		}
		c.announce(t, 3, 0, ttl)
	}
}

func TestExpressionRuleNeedsTheAbilityOfFrontends(t *testing.T) {
	const create, frontend = storagepb.CommandKind_COMMAND_KIND_CREATE_TABLE, metasrvpb.NodeRole_NODE_ROLE_FRONTEND
	c := newCluster(t)
	cmd := c.plan("t", 1, 1)
	cmd.PartitionRule = &metasrvpb.PartitionRule{Rule: &metasrvpb.PartitionRule_Expression{Expression: &metasrvpb.ExpressionRule{
		Columns: []string{"host"}, Partitions: []*metasrvpb.PartitionExpression{{AnyOf: []*metasrvpb.PartitionTerm{{}}}},
	}}}
	c.announce(t, 9, frontend)
	if err := c.refuse(metasrv.ErrNodeLacksAbility, create, cmd); !strings.Contains(err.Message, "frontend 9 at host:1") {
		t.Error(err)
	}
	c.announce(t, 9, frontend, metasrvpb.Ability_ABILITY_EXPRESSION_RULE)
	c.must(create, cmd)
}

func TestCreationNeedsTheDataVersionOfTheCohort(t *testing.T) {
	c := newCluster(t)
	c.must(register, &storagepb.RegisterNode{
		Peer: &metasrvpb.Peer{Id: 1, Addr: "here"}, Info: &metasrvpb.NodeInfo{DataVersions: &metasrvpb.DataVersionRange{Lowest: 2, Highest: 3}},
	})
	cmd := c.plan("t", 1, 1)
	if err := c.refuse(metasrv.ErrStaleIncarnation, storagepb.CommandKind_COMMAND_KIND_CREATE_TABLE, cmd); !strings.Contains(err.Message, "data version") {
		t.Error(err)
	}
}
