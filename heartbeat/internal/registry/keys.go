package registry

import (
	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/state"
)

const (
	// NodePrefix is the prefix of the keys of node records. A node id follows.
	NodePrefix = "node/"
	// NodeKeyRangeEnd is the first key after all node records, because '0' follows '/'.
	NodeKeyRangeEnd = "node0"
	incarnationKey  = "seq/incarnation"
	nodeIDKey       = "seq/node"
	// reservedNodePrefix is the prefix of the keys of reserved ids. A node id follows.
	reservedNodePrefix      = "reserved-node/"
	reservedNodeKeyRangeEnd = "reserved-node0"
	// removedNodePrefix is the prefix of the keys of removed nodes. A node id follows.
	removedNodePrefix = "removed-node/"
	// watermarksPrefix is the prefix of the keys of stored watermarks. A node id follows.
	watermarksPrefix      = "watermarks/"
	watermarksKeyRangeEnd = "watermarks0"
	// GroupPrefix is the prefix of the keys of group records. A group name follows.
	GroupPrefix      = "group/"
	groupKeyRangeEnd = "group0"
	// CohortPrefix is the prefix of the keys of cohort records. A store id and a program follow.
	CohortPrefix      = "cohort/"
	cohortKeyRangeEnd = "cohort0"
)

// NodeKey returns the key of a node's record.
func NodeKey(id metasrv.NodeID) string { return state.IDKey(NodePrefix, uint64(id)) }

func reservedNodeKey(id metasrv.NodeID) string { return state.IDKey(reservedNodePrefix, uint64(id)) }

func removedNodeKey(id metasrv.NodeID) string { return state.IDKey(removedNodePrefix, uint64(id)) }

func watermarksKey(id metasrv.NodeID) string { return state.IDKey(watermarksPrefix, uint64(id)) }

func groupKey(name string) string { return GroupPrefix + name }

func cohortKey(c Cohort) string { return state.IDKey(CohortPrefix, uint64(c.Store)) + "/" + c.Program }
