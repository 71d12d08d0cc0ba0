package production

import (
	"cmp"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// advisedMinimum is the lowest advised minimum of in-sync replicas.
	advisedMinimum = 2
	// maxReplicas is the most replicas that a region can have.
	maxReplicas = 15
	// defaultBackupInterval applies to a table whose backups show no schedule yet.
	defaultBackupInterval = 24 * time.Hour
	// maxProgramNodes is how many datanodes of a program are named, to ask them for backups.
	maxProgramNodes = 3
)

// Inventory judges tables by the datanodes and the settings of their cluster.
type Inventory struct {
	nodes          []*metasrvpb.Node
	byID           map[uint64]datanode
	clusterMinimum uint32
}

// datanode has the facts about a datanode that each of its replicas needs.
type datanode struct {
	zone, program                          string
	live, shared, managed, enforcesMinimum bool
}

// NewInventory returns the Inventory of a cluster with the given datanodes and the given setting
// min-in-sync-replicas.
func NewInventory(datanodes []*metasrvpb.Node, clusterMinimum uint32) *Inventory {
	v := &Inventory{nodes: datanodes, byID: make(map[uint64]datanode, len(datanodes)), clusterMinimum: clusterMinimum}
	for _, n := range datanodes {
		info := n.GetInfo()
		managed := info.GetKeepsLeases() && info.GetGroup() == ""
		v.byID[n.GetPeer().GetId()] = datanode{
			zone:    info.GetLabels()["zone"],
			program: strings.TrimSpace(info.GetVersion() + " " + info.GetBuild()),
			live:    n.GetState() == metasrvpb.NodeState_NODE_STATE_LIVE,
			shared:  info.GetSharedStoreId() != 0,
			managed: managed,

			enforcesMinimum: managed && metasrvpb.AbilitiesOf(metasrvpb.Ability_ABILITY_MIN_IN_SYNC).MissingIn(info) == 0,
		}
	}
	return v
}

// Replica is a copy of a region.
type Replica struct {
	Node            uint64
	InSync, Learner bool
}

// NewTable returns a table without regions. Set its minimum, and then add each region.
func NewTable(id uint64, name *metasrvpb.TableName) *metasrvpb.TableProtection {
	return &metasrvpb.TableProtection{TableId: id, TableName: name, Replicas: math.MaxUint32, InSyncReplicas: math.MaxUint32}
}

// AddRegion counts the replicas of one region in t.
func (v *Inventory) AddRegion(t *metasrvpb.TableProtection, replicas []Replica) {
	var complete, inSync, mostInZone uint32
	zones := make([]string, 0, maxReplicas)
	for _, r := range replicas {
		node, registered := v.byID[r.Node]
		if !registered || r.Learner {
			continue
		}
		complete++
		if r.InSync && node.live {
			inSync++
		}
		zones = append(zones, node.zone)
		mostInZone = max(mostInZone, count(zones, node.zone))
		t.NodeId = cmp.Or(t.NodeId, r.Node)
		t.Shared = t.Shared || node.shared
		t.Unmanaged = t.Unmanaged || !node.managed
		t.LacksMinimumAbility = t.LacksMinimumAbility || !node.enforcesMinimum
	}
	t.Replicas = min(t.Replicas, complete)
	t.InSyncReplicas = min(t.InSyncReplicas, inSync)
	t.CrowdedZone = t.CrowdedZone || mostInZone > 1 && complete-mostInZone < v.minimumFor(t)
}

func count(zones []string, zone string) (n uint32) {
	for _, z := range zones {
		if z == zone {
			n++
		}
	}
	return n
}

// minimumFor returns the minimum of in-sync replicas that t has once it follows the advice.
func (v *Inventory) minimumFor(t *metasrvpb.TableProtection) uint32 {
	if t.GetHasOwnMinimum() && t.GetMinInSyncReplicas() >= advisedMinimum {
		return t.GetMinInSyncReplicas()
	}
	return max(advisedMinimum, v.clusterMinimum, t.GetMinInSyncReplicas())
}

// advisedReplicas returns one more than the minimum of t, so that a datanode can stop. t is nil for
// a new table.
func (v *Inventory) advisedReplicas(t *metasrvpb.TableProtection) uint32 {
	return min(v.minimumFor(t)+1, maxReplicas)
}

func (v *Inventory) hasFewReplicas(t *metasrvpb.TableProtection) bool {
	return !t.Shared && min(t.Replicas, t.ReplicationFactor) < v.advisedReplicas(t)
}

// ReplicasToSet returns the number of replicas that metasrv should give t, or 0 for no change. It
// is never below the table's replication factor.
func (v *Inventory) ReplicasToSet(t *metasrvpb.TableProtection) uint32 {
	if t.Unmanaged || !v.hasFewReplicas(t) {
		return 0
	}
	return max(v.advisedReplicas(t), t.ReplicationFactor)
}

func canGetMinimum(t *metasrvpb.TableProtection) bool {
	return !t.Shared && !t.LacksMinimumAbility && t.MinInSyncReplicas < advisedMinimum
}

// NeedsDefaultMinimum reports whether t has no minimum, and could take writes with the cluster's
// minimum even if a datanode stopped.
func (v *Inventory) NeedsDefaultMinimum(t *metasrvpb.TableProtection) bool {
	return canGetMinimum(t) && v.clusterMinimum >= advisedMinimum && t.InSyncReplicas >= v.advisedReplicas(t)
}

// Tally builds a summary of bounded size from any number of tables.
type Tally struct {
	inventory *Inventory
	now       time.Time
	summary   *metasrvpb.ProtectionSummary
	programs  map[string]*metasrvpb.MissingBackups
}

// NewTally returns a Tally that has counted the datanodes of v, and no table.
func NewTally(v *Inventory, now time.Time) *Tally {
	s := &metasrvpb.ProtectionSummary{NeededDatanodes: v.advisedReplicas(nil)}
	zones := map[string]bool{}
	for _, n := range v.nodes {
		if n.GetDrain() != metasrvpb.NodeDrain_NODE_DRAIN_UNSPECIFIED {
			continue
		}
		node := v.byID[n.GetPeer().GetId()]
		id := strconv.FormatUint(n.GetPeer().GetId(), 10)
		if node.zone == "" {
			s.DatanodesWithoutZone = add(s.DatanodesWithoutZone, id)
		} else {
			zones[node.zone] = true
		}
		if node.shared {
			s.SharedDatanodes++
			continue
		}
		s.LocalDatanodes++
		if node.live && node.managed {
			s.UsableDatanodes++
		}
		if !node.enforcesMinimum {
			s.DatanodesWithoutMinimum = add(s.DatanodesWithoutMinimum, id)
		}
	}
	s.Zones = uint32(len(zones))
	return &Tally{inventory: v, now: now, summary: s, programs: map[string]*metasrvpb.MissingBackups{}}
}

// Summary returns what y has counted.
func (y *Tally) Summary() *metasrvpb.ProtectionSummary { return y.summary }

// Add counts a table.
func (y *Tally) Add(t *metasrvpb.TableProtection) {
	s := y.summary
	name := NameOf(t).String()
	s.Tables++
	interval := cmp.Or(time.Duration(t.BackupIntervalMs)*time.Millisecond, defaultBackupInterval)
	if t.LastBackupMs == 0 || y.now.Sub(time.UnixMilli(t.LastBackupMs)) > 2*interval {
		missing := y.missingBackupsOf(y.inventory.byID[t.NodeId].program)
		missing.Tables = add(missing.Tables, name)
	}
	if t.Shared {
		return
	}
	s.LocalTables++
	y.addReplicas(t, name)
	switch {
	case !canGetMinimum(t):
	case t.HasOwnMinimum:
		s.OwnMinimumOfOne = add(s.OwnMinimumOfOne, name)
	default:
		s.DefaultMinimumOfOne = add(s.DefaultMinimumOfOne, name)
	}
	if t.CrowdedZone {
		s.CrowdedZone = add(s.CrowdedZone, name)
	}
}

func (y *Tally) addReplicas(t *metasrvpb.TableProtection, name string) {
	s := y.summary
	switch wanted := y.inventory.ReplicasToSet(t); {
	case wanted > 0:
		s.FewReplicas = add(s.FewReplicas, name)
		s.AdvisedReplicas = cmp.Or(s.AdvisedReplicas, wanted)
		s.NeededDatanodes = max(s.NeededDatanodes, wanted)
	case y.inventory.hasFewReplicas(t):
		s.FewUnmanagedReplicas = add(s.FewUnmanagedReplicas, name)
	case t.InSyncReplicas < y.inventory.advisedReplicas(t):
		s.OutOfSync = add(s.OutOfSync, name)
	}
}

func (y *Tally) missingBackupsOf(program string) *metasrvpb.MissingBackups {
	if missing := y.programs[program]; missing != nil {
		return missing
	}
	missing := &metasrvpb.MissingBackups{Program: program}
	for _, n := range y.inventory.nodes {
		if node := y.inventory.byID[n.GetPeer().GetId()]; node.live && node.program == program && len(missing.Datanodes) < maxProgramNodes {
			missing.Datanodes = append(missing.Datanodes, n.GetPeer())
		}
	}
	y.programs[program] = missing
	y.summary.MissingBackups = append(y.summary.MissingBackups, missing)
	return missing
}

// NameOf returns the name of the table that a message is about.
func NameOf(t interface{ GetTableName() *metasrvpb.TableName }) metasrv.TableName {
	name := t.GetTableName()
	return metasrv.TableName{Catalog: name.GetCatalogName(), Schema: name.GetSchemaName(), Table: name.GetTableName()}
}
