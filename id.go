package metasrv

import (
	"strconv"
)

// NodeID is the id of a datanode or a frontend. Nodes choose their own ids. 0 means no node.
type NodeID uint64

func (id NodeID) String() string { return strconv.FormatUint(uint64(id), 10) }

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

// ReplicaID is the id of a copy of a region on a datanode. Ids are never reused in a cluster.
type ReplicaID uint64

func (id ReplicaID) String() string { return strconv.FormatUint(uint64(id), 10) }

// Registration has the facts about a registered node that matter for its replicas.
type Registration struct {
	Incarnation Incarnation
	// StorageGeneration is the generation of the node's current storage. Replicas on other storage
	// are lost.
	StorageGeneration uint64
	// KeepsLeases is true if the node acknowledges writes to a region only while it has a lease. A
	// region leader on a node without leases may keep acknowledging writes, whatever metasrv
	// decides.
	KeepsLeases bool
	// Draining is true if the node gets no replicas, because it is being drained or was drained.
	Draining bool
	// Group is the group of the node, "" if it belongs to none. A group manages its own replicas
	// and has one writer.
	Group string
	// GroupWriter is true if the node is the writer of its group.
	GroupWriter bool
}

// Incarnation is the number of one registration of a node. It rises with every registration in the
// cluster.
type Incarnation uint64
