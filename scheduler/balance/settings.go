package balance

import "github.com/metasrv/metasrv/scheduler/placement"

// When to plan, in seconds.
const (
	period = 600
	// hotPeriod is for clusters with a node above hotNode.
	hotPeriod = 180
	hotNode   = 0.85
	// heldPeriod is for plans that wait for copies to end.
	heldPeriod = 60
	// recording is the time after the end of a period in which the histories get its loads.
	recording = 15
)

// What a plan may do.
const (
	// copiesAtOnce, moveRest and leadRest are the defaults of Limits. The rest of the leader is
	// above an hour, so that nothing goes back within an hour.
	copiesAtOnce = 2
	moveRest     = 4 * 3600
	leadRest     = 3600
	// leadsAtOnce is the number of changes of leaders from and to a node in one plan, because of
	// the load. handoversAtOnce is the same for other reasons.
	leadsAtOnce     = 8
	handoversAtOnce = 64
	// unevenLeaders is the part of its leaders that a node may have too many.
	unevenLeaders = 0.1
	// tooSlow is the speed up to which a node gives up its leaders.
	tooSlow = 0.55
	// idle is the utilisation below which differences hardly count. Nothing moves because of the
	// load while all nodes are below it.
	idle = 0.05
	// focus is how many of the fullest and how many of the emptiest nodes a plan looks at.
	focus = 16
	// candidates is how many moves from each of these nodes a plan compares again after each
	// decision, and how many changes of leaders.
	candidates = 64
	// fullDisk is the used part of a disk above which a node gets no replicas, and gives some.
	fullDisk = placement.NearlyFull
	// Two disks are evened if their used parts differ by unevenDisks of the mean, and if
	// leastUnevenMB can move. A replica is cold up to coldLoad of the mean load of a MB. Replicas
	// below smallReplica of the used disk follow each other without a pause.
	unevenDisks   = 0.15
	leastUnevenMB = 500
	coldLoad      = 0.25
	smallReplica  = 0.002
	// tooHeavy is the part of the largest node above which a region should be split.
	tooHeavy = 0.8
	// lookedAt is about how many regions with a replica in the focus a plan looks at.
	lookedAt = 100_000
	// alternatives is how many other moves a decision names.
	alternatives = 2
)

// The objective, and what a change must gain to be worth it. The unit is the squared deviation of
// one node from the mean utilisation, relative to that mean: a node that is 10 % above it counts
// 0.01.
const (
	// pastWeight is the weight of the loads of the past. The rest is for the forecast.
	pastWeight = 0.7
	// tableWeight is the weight of uneven parts of a table. It is the variance of a table's load,
	// relative to its square, that the past doesn't show.
	tableWeight = 0.3
	// crowded is the utilisation above which a node counts more, and crowdedWeight how much more.
	crowded       = 0.8
	crowdedWeight = 4
	// A move has a price for the replica and one for its data. Both are parts of what a node has on
	// average: to move all replicas of a node costs movePrice + dataPrice, however many they are.
	movePrice = 0.0455
	dataPrice = 0.0528
	// leadPrice is the same for changes of leaders.
	leadPrice = 0.026
	// leadFirst is how many times the gain of the best change of a leader a move must have to come
	// before it. After the change, the move is often not needed.
	leadFirst = 1.3
	// usedDiskPrice is what a completely used disk costs a node that may get a replica for another
	// reason than its load: as much as a load 30 % above the mean.
	usedDiskPrice = 0.1
)
