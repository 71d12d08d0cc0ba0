package kitcluster

import (
	"fmt"

	"github.com/metasrv/metasrv/internal/localcluster"
	"github.com/metasrv/metasrv/internal/ports"
	"github.com/metasrv/metasrv/internal/proc"
)

// Member is a member of a cluster with Config.ThreeMembers.
type Member struct {
	localcluster.Member
	pprofAddr string
}

func newMembers(dir string) ([]*Member, error) {
	pprofAddrs, err := ports.ReserveAddrs(3)
	if err != nil {
		return nil, err
	}
	var members []*Member
	for i, addr := range pprofAddrs {
		m, err := localcluster.NewMember(dir, fmt.Sprint("member-", i+1))
		if err != nil {
			return nil, err
		}
		members = append(members, &Member{Member: m, pprofAddr: addr})
	}
	return members, nil
}

// startMembers starts all members, and doesn't wait until they are ready.
func (c *Cluster) startMembers() error {
	if !c.ThreeMembers {
		return c.StartMember()
	}
	var peers []string
	for _, m := range c.Members {
		peers = append(peers, m.Peer())
	}
	for _, m := range c.Members {
		flags := append([]string{"--pprof-addr", m.pprofAddr}, c.MetasrvFlags...)
		if err := m.Start(m.Command(c.Metasrv, peers, flags...), proc.Config{}); err != nil {
			return err
		}
	}
	return nil
}

// endpoints returns the gRPC addresses of the members.
// Endpoints returns the gRPC addresses of the members.
func (c *Cluster) Endpoints() []string {
	if !c.ThreeMembers {
		return []string{c.grpcAddr}
	}
	var addrs []string
	for _, m := range c.Members {
		addrs = append(addrs, m.GRPC)
	}
	return addrs
}
