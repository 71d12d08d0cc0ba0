package metasrv

import (
	"strconv"
	"strings"
)

// NodeID is the id of a datanode or a frontend. A node chooses its id, or asks metasrv for one. 0
// means no node.
type NodeID uint64

func (id NodeID) String() string { return strconv.FormatUint(uint64(id), 10) }

// FirstAssignedNodeID is the lowest id that metasrv gives out. Nodes should choose lower ids.
const FirstAssignedNodeID = 10_001

// NodeNameLabel is the label with the name of a node. metasrv assigns the same id to the same name.
const NodeNameLabel = "name"

// AutoIDLabel is "true" for a datanode with a name and an automatic id.
const AutoIDLabel = "auto-id"

// StoreID identifies a shared store, such as an S3 bucket. 0 stands for the datanodes' own disks.
type StoreID uint64

// FirstTableID is the id of the first table of a cluster. Lower ids are reserved for system tables.
const FirstTableID TableID = 1024

// TableID is the id of a table. Ids are never reused in a cluster. Only 32 bits are used.
type TableID uint64

func (id TableID) String() string { return strconv.FormatUint(uint64(id), 10) }

// RegionID is the id of a region: table id << 32 | region number.
type RegionID uint64

// NewRegionID returns the id of the region with the given number in a table.
func NewRegionID(table TableID, number uint32) RegionID {
	return RegionID(uint64(table)<<32 | uint64(number))
}

// Table returns the id of the region's table.
func (id RegionID) Table() TableID { return TableID(id >> 32) }

// Number returns the region's number in its table.
func (id RegionID) Number() uint32 { return uint32(id) }

// String returns the id for display: "1024/3" is region 3 of table 1024.
func (id RegionID) String() string {
	return strconv.FormatUint(uint64(id.Table()), 10) + "/" + strconv.FormatUint(uint64(id.Number()), 10)
}

// ParseRegionID parses the result of RegionID.String, such as 1024/0, or one 64-bit number.
func ParseRegionID(s string) (RegionID, error) {
	if id, err := strconv.ParseUint(s, 10, 64); err == nil {
		return RegionID(id), nil
	}
	table, number, _ := strings.Cut(s, "/")
	t, tableErr := strconv.ParseUint(table, 10, 32)
	n, numberErr := strconv.ParseUint(number, 10, 32)
	if tableErr != nil || numberErr != nil {
		return 0, InvalidArgument("", "%q is not the id of a region, such as 1024/0", s)
	}
	return NewRegionID(TableID(t), uint32(n)), nil
}

// ReplicaID is the id of a copy of a region on a datanode. Ids are never reused in a cluster.
type ReplicaID uint64

func (id ReplicaID) String() string { return strconv.FormatUint(uint64(id), 10) }

// Registration holds the properties of a registered node that affect its replicas.
type Registration struct {
	Incarnation Incarnation
	// StorageGeneration changes when the node's data directory is replaced. Replicas created under
	// another generation are lost.
	StorageGeneration uint64
	// KeepsLeases is true if the node acknowledges writes to a region only while it has a lease. A
	// region leader on a node without leases may keep acknowledging writes, whatever metasrv
	// decides.
	KeepsLeases bool
	// Draining is true if the node is draining or drained, and so accepts no new replicas.
	Draining bool
	// Group is the node's replication group, or "". The nodes of a group replicate among themselves
	// and have one writer.
	Group string
	// GroupWriter is true if the node is the writer of its group.
	GroupWriter bool
	// SharedStore is the store with the node's regions, or 0.
	SharedStore StoreID
}

// Incarnation identifies one registered process of a node. It comes from a cluster-wide counter
// that increases with each registration.
type Incarnation uint64
