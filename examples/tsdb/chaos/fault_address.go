package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
	"github.com/metasrv/metasrv/internal/loadgen"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Processes advertise the addresses of proxies. Redirecting a proxy simulates a DNS change: new
// connections reach another process, while existing connections are unaffected.

// datanodeAddressFaults restart datanodes at other addresses, as Kubernetes does with pods.
var datanodeAddressFaults = []fault{
	{"new address of datanode", 2, onRandomDatanode(func(ctx context.Context, f *faultInjector, d *local.Datanode, r *rand.Rand) string {
		away := randomDuration(r, 0, 5*time.Second)
		d.Process.Kill()
		d.DialAddr = f.moveProxyToNewPort(d.DialAddr, datanodeName(d), d.Addr)
		loadgen.Sleep(ctx, away)
		f.restartDatanode(d)
		return fmt.Sprintf("%s was away for %s", datanodeName(d), away)
	})},
	{"swap addresses of datanodes", 2, onRandomDatanode(func(ctx context.Context, f *faultInjector, d *local.Datanode, r *rand.Rand) string {
		other := f.reserveRandomNode(r)
		if other == nil {
			return ""
		}
		defer f.releaseNode(other)
		away := randomDuration(r, 0, 3*time.Second)
		d.Process.Kill()
		other.Process.Kill()
		d.DialAddr, other.DialAddr = other.DialAddr, d.DialAddr
		loadgen.Sleep(ctx, away)
		for _, n := range []*local.Datanode{d, other} {
			f.links.Redirect(n.DialAddr, datanodeName(n), n.Addr)
			f.restartDatanode(n)
		}
		return fmt.Sprintf("%s and %s were away for %s", datanodeName(d), datanodeName(other), away)
	})},
}

// memberAddressFaults restart members at other addresses.
var memberAddressFaults = []fault{
	{"new address of member", 2, func(ctx context.Context, f *faultInjector, r *rand.Rand) string {
		m := f.randomMember(ctx, r)
		m.Kill()
		m.DialRaft = f.moveProxyToNewPort(m.DialRaft, m.Machine, m.Raft)
		if m != f.cluster.Members[0] { // keep one stable endpoint for nodes that miss the changes
			f.cluster.SetAdvertisedAddr(m, f.moveProxyToNewPort(m.DialGRPC, m.Machine, m.GRPC))
		}
		f.retry(m.ID+" has its new address", func(ctx context.Context) error {
			_, err := f.client.Maintenance().UpdateMember(ctx, &metasrvpb.UpdateMemberRequest{Id: m.ID, RaftAddr: m.DialRaft})
			return err
		})
		f.restartMember(m)
		// Wait until the member has persisted its new address. Before that, it could not restart
		// while the other members are down.
		f.awaitReady(m)
		return m.ID
	}},
	{"swap addresses of members", 2, func(ctx context.Context, f *faultInjector, r *rand.Rand) string {
		stale, members := randomDuration(r, 500*time.Millisecond, 4*time.Second), f.cluster.Members
		route := func(to []*local.Member) {
			for i, m := range members {
				f.links.Redirect(m.DialGRPC, to[i].Machine, to[i].GRPC)
				f.links.Redirect(m.DialRaft, to[i].Machine, to[i].Raft)
			}
		}
		f.killAllMembers()
		route(slices.Concat(members[1:], members[:1]))
		f.restartAllMembers()
		loadgen.Sleep(ctx, stale)
		route(members)
		f.reconnectOldNodes()
		return fmt.Sprintf("the address of each member led to another one for %s", stale)
	}},
}

// moveProxyToNewPort closes the proxy listening on via, starts a new proxy for addr, and returns
// its address.
func (f *faultInjector) moveProxyToNewPort(via, name, addr string) string {
	next, err := f.links.StartProxy(name, addr)
	if f.reportIfError(err); err != nil {
		return via
	}
	f.links.Redirect(via, name, "")
	return next
}
