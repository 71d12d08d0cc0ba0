package admission

import (
	"context"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/nodes"
	"github.com/metasrv/metasrv/heartbeat/internal/registry"
	"github.com/metasrv/metasrv/heartbeat/internal/timing"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// AddressBook tracks which datanode is connected under each advertised address, and which addresses
// were reported to reach the wrong node.
type AddressBook struct {
	cfg     *timing.TermConfig
	nodes   *nodes.Table
	records *registry.RecordCache

	// streams maps each address to the open *nodes.Stream of its datanode.
	streams    sync.Map
	wrongAddrs wrongAddresses
}

// NewAddressBook returns the empty address book of a term.
func NewAddressBook(cfg *timing.TermConfig, table *nodes.Table, records *registry.RecordCache) *AddressBook {
	return &AddressBook{cfg: cfg, nodes: table, records: records}
}

// CheckAddr returns ErrInvalidArgument unless addr is a host:port that other machines can dial.
func CheckAddr(node metasrv.NodeID, addr string) error {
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

// AwaitFreeAddress checks that no other datanode uses the address in cmd, because requests could
// otherwise reach the wrong node. If another datanode is connected under that address, the call
// waits for its next heartbeat, and returns ErrInvalidArgument if one arrives.
//
// Frontends need no unique address. GreptimeDB-protocol nodes may be frontends, so they are not
// checked.
func (a *AddressBook) AwaitFreeAddress(ctx context.Context, arrived time.Time, cmd *storagepb.RegisterNode) error {
	peer := cmd.GetPeer()
	found, _ := a.streams.Load(peer.GetAddr())
	holder, held := found.(*nodes.Stream)
	if !held || cmd.GetLegacy() || uint64(holder.ID) == peer.GetId() {
		return nil
	}
	runs, err := a.nodes.IsRunning(ctx, holder.ID, holder.Incarnation, arrived, false)
	if still, _ := a.streams.Load(peer.GetAddr()); runs && still == found {
		return metasrv.InvalidArgument("peer.addr", "%s is the address of node %d, which is running. Advertise the address at which other nodes reach node %d",
			peer.GetAddr(), holder.ID, peer.GetId())
	}
	return err
}

// Claim records that the datanode on stream s uses addr.
func (a *AddressBook) Claim(addr string, s *nodes.Stream) { a.streams.Store(addr, s) }

// Release frees addr, unless another stream has claimed it in the meantime.
func (a *AddressBook) Release(addr string, s *nodes.Stream) { a.streams.CompareAndDelete(addr, s) }

// NodesWithUnannouncedAddress implements heartbeat.Tracker.NodesWithUnannouncedAddress.
func (a *AddressBook) NodesWithUnannouncedAddress(v state.View) ([]*storagepb.NodeRecord, error) {
	records, err := a.records.All(v)
	return slices.DeleteFunc(records, func(r *storagepb.NodeRecord) bool { return !registry.HasUnannouncedAddress(r) }), err
}

// SharedAddress implements heartbeat.Tracker.SharedAddress.
func (a *AddressBook) SharedAddress(v state.View, now time.Time) (addr string, nodes []metasrv.NodeID) {
	records, _ := a.records.All(v) // ignore the error: listing the nodes reports it
	first := make(map[string]metasrv.NodeID, len(records))
	for _, record := range records {
		id, addr := metasrv.NodeID(record.GetPeer().GetId()), record.GetPeer().GetAddr()
		if registry.RoleOf(record) != metasrvpb.NodeRole_NODE_ROLE_DATANODE || record.GetLegacy() || !a.nodes.IsConnectedAndLive(id, now) {
			continue
		}
		if other, taken := first[addr]; taken {
			return addr, []metasrv.NodeID{other, id}
		}
		first[addr] = id
	}
	return "", nil
}
