package heartbeat

import (
	"context"
	"net"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

// checkAddr returns ErrInvalidArgument if other machines can't dial the address of a datanode.
func checkAddr(node metasrv.NodeID, addr string) error {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return metasrv.InvalidArgument("peer.addr", "%q of node %d is not host:port, such as 10.0.0.1:4001 or [::1]:4001. Other nodes connect to this address", addr, node)
	}
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		return metasrv.InvalidArgument("peer.addr",
			"%q of node %d has no host. Advertise the address at which other nodes reach this node", addr, node)
	}
	if strings.ContainsFunc(host, func(r rune) bool { return r == '/' || unicode.IsSpace(r) || !unicode.IsGraphic(r) }) {
		return metasrv.InvalidArgument("peer.addr", "%q of node %d has a character that no host name has", addr, node)
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return metasrv.InvalidArgument("peer.addr", "%q of node %d has no port to which other nodes can connect", addr, node)
	}
	return nil
}

// awaitAddress returns when no other datanode runs at the address of a registration. It returns
// ErrInvalidArgument if one does, because requests for one of the two would reach the other. A
// datanode may take the address of one that has ended. Nodes of the early public protocol are
// exempt, because they may be frontends.
func (s *Session) awaitAddress(ctx context.Context, arrived time.Time, cmd *storagepb.RegisterNode) error {
	peer := cmd.GetPeer()
	found, _ := s.cfg.Tracker.addresses.Load(peer.GetAddr())
	holder, held := found.(*stream)
	if !held || cmd.GetLegacy() || uint64(holder.id) == peer.GetId() {
		return nil
	}
	runs, err := s.cfg.Tracker.isRunning(ctx, holder.id, holder.incarnation, arrived, false)
	if still, _ := s.cfg.Tracker.addresses.Load(peer.GetAddr()); runs && still == found {
		return metasrv.InvalidArgument("peer.addr", "%s is the address of node %d, which is running. Advertise the address at which other nodes reach node %d",
			peer.GetAddr(), holder.id, peer.GetId())
	}
	return err
}

// holdAddress records that the session's datanode runs at its registered address.
func (s *Session) holdAddress() {
	s.releaseAddress()
	if s.isCompared() {
		s.addr = s.peer.GetAddr()
		s.cfg.Tracker.addresses.Store(s.addr, s.stream)
	}
}

func (s *Session) releaseAddress() { s.cfg.Tracker.addresses.CompareAndDelete(s.addr, s.stream) }
