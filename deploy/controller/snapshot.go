package main

import (
	"slices"
	"strconv"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// The labels and annotations in which the controller keeps its state. See DESIGN.md.
const (
	revisionKey     = "metasrv.io/revision"
	replicasKey     = "metasrv.io/replicas"
	advisedKey      = "metasrv.io/advised-replicas"
	drainKeyPrefix  = "metasrv.io/drained-node-"
	retiredKey      = "metasrv.io/retired"
	replacedKey     = "metasrv.io/replaced"
	heldKey         = "metasrv.io/held"
	heldBecauseKey  = "metasrv.io/held-because"
	failingSinceKey = "metasrv.io/failing-since"
	outOfServiceKey = "metasrv.io/out-of-service"
	nodeStorageKey  = "metasrv.io/node-storage"
	volumeGrowsKey  = "metasrv.io/volume-grows"
	volumeSizeKey   = "metasrv.io/volume-size"
)

// memberPort is the gRPC port of the members' pods.
const memberPort = "3002"

// The keys of the status ConfigMap.
const (
	clusterIDKey = "cluster-id"
	membersKey   = "members"
	datanodesKey = "datanodes"
)

// ordinalLabel identifies the pod of a node without a name.
const ordinalLabel = "ordinal"

// snapshot is what one round has observed. Plans are pure functions of it.
type snapshot struct {
	cfg      config
	now      time.Time
	status   corev1.ConfigMap
	failures map[string]failure
	// datanodes is nil if the release has none.
	members, datanodes *set
	// clusterID is the id of the cluster whose leader has responded, or "".
	clusterID string
	// cluster is nil if the recorded cluster has not responded. Then unavailable says why.
	cluster     *cluster
	unavailable string
	// started is the start of this process, and probed is set if it has called the ready members.
	started time.Time
	probed  bool
}

func (o *snapshot) sets() []*set {
	if o.datanodes == nil {
		return []*set{o.members}
	}
	return []*set{o.members, o.datanodes}
}

// cluster is what metasrv has reported.
type cluster struct {
	configurationIndex uint64
	members            []*metasrvpb.Member
	nodes              []*metasrvpb.Node
	config             *metasrvpb.ClusterConfig
	scheduler          *metasrvpb.SchedulerSettings
	capacity           *metasrvpb.PolicyStatus
	// advice has the open capacity decisions, the oldest first.
	advice []*metasrvpb.Decision
	// quarantined and procedures are read only while a datanode is removed or replaced.
	quarantined bool
	procedures  []*metasrvpb.Procedure
	// hidesPods is set if any pod without a node may have one of the live nodes without labels.
	hidesPods bool
}

// set is a StatefulSet with its pods and claims.
type set struct {
	appsv1.StatefulSet
	// key is membersKey or datanodesKey.
	key string
	// wanted includes extra, which is 1 while a further pod stands in for a replaced datanode.
	wanted, extra int
	// slots is indexed by ordinal. It covers the replicas, and each pod and claim beyond them.
	slots []*slot
	// problem is the result of firstProblem for the active slots. It is the last observation.
	problem string
}

// slot is all that belongs to one ordinal of a set. Each part may be missing.
type slot struct {
	ordinal int
	name    string
	pod     *corev1.Pod
	claim   *corev1.PersistentVolumeClaim
	members []*metasrvpb.Member
	nodes   []*metasrvpb.Node
	// verdict is nil if this round has not asked whether the pod may stop.
	verdict *metasrvpb.StopVerdict
	// unreachableAt is the gRPC address of a ready member that has not responded, or "".
	unreachableAt string
	// hasOldVolumeSize is set if the pod must restart to use its grown volume.
	hasOldVolumeSize bool
}

func (s *set) replicas() int { return int(*s.Spec.Replicas) }

// active returns the slots that Kubernetes keeps a pod in.
func (s *set) active() []*slot { return s.slots[:s.replicas()] }

// target returns the size to move to. A retired claim can't be used again, so the set first shrinks
// below it, even after a change of mind.
func (s *set) target() int {
	if i := slices.IndexFunc(s.slots, (*slot).isRetired); i >= 0 {
		return min(i, s.wanted)
	}
	return s.wanted
}

// sizeOfVolumes returns the number of replicas that gives each volume a pod.
func (s *set) sizeOfVolumes() (size int) {
	for _, p := range s.slots {
		if p.claim != nil && p.claim.Status.Phase == corev1.ClaimBound && p.claim.DeletionTimestamp == nil {
			size = p.ordinal + 1
		}
	}
	return size
}

// lastSize returns the replicas that the controller has last set, also in an earlier install.
func (s *set) lastSize() int { return s.number(replicasKey, s.sizeOfVolumes()) }

// number returns the number in an annotation, or fallback.
func (s *set) number(key string, fallback int) int {
	if n, err := strconv.ParseUint(s.Annotations[key], 10, 16); err == nil {
		return int(n)
	}
	return fallback
}

func (s *set) extend(size int) {
	for i := len(s.slots); i < size; i++ {
		s.slots = append(s.slots, &slot{ordinal: i, name: s.Name + "-" + strconv.Itoa(i)})
	}
}

// ensureSlot returns the slot for a pod's name, or nil if the name is not of this set.
func (s *set) ensureSlot(name string) *slot {
	suffix, ok := strings.CutPrefix(name, s.Name+"-")
	ordinal, err := strconv.ParseUint(suffix, 10, 16)
	if !ok || err != nil {
		return nil
	}
	s.extend(int(ordinal) + 1)
	return s.slots[ordinal]
}

// findNode returns a node with its slot, or nils.
func (s *set) findNode(id uint64) (*slot, *metasrvpb.Node) {
	for _, p := range s.slots {
		for _, n := range p.nodes {
			if n.GetPeer().GetId() == id {
				return p, n
			}
		}
	}
	return nil, nil
}

func (p *slot) isRetired() bool { return p.claim != nil && p.claim.Annotations[retiredKey] != "" }

func (p *slot) isReplaced() bool { return p.claim != nil && p.claim.Annotations[replacedKey] != "" }

// losesClaim reports whether the claim is marked for deletion.
func (p *slot) losesClaim() bool { return p.isRetired() || p.isReplaced() }

func (p *slot) isRegistered() bool { return len(p.members)+len(p.nodes) > 0 }

func (p *slot) ids() (nodes []uint64, members []string) {
	for _, n := range p.nodes {
		nodes = append(nodes, n.GetPeer().GetId())
	}
	for _, m := range p.members {
		members = append(members, m.Id)
	}
	return nodes, members
}
