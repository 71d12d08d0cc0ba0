package balance

import "github.com/metasrv/metasrv/scheduler/placement"

// When to plan, in seconds.
const (
	period = 600
	// hotPeriod applies while a node's utilisation is above hotUtilisation.
	hotPeriod      = 180
	hotUtilisation = 0.85
	// deferredPeriod applies while changes wait for copies to end.
	deferredPeriod = 60
	// historyDelay is how long after the end of a period its loads reach the load histories.
	historyDelay = 15
)

// The limits and thresholds of a plan.
const (
	// These are the defaults of Limits. The leader cooldown keeps a transfer from being reversed
	// within an hour.
	defaultMaxCopies      = 2
	defaultMoveCooldown   = 4 * 3600
	defaultLeaderCooldown = 3600
	// maxLoadTransfers limits the leader transfers from and to a node that one plan makes for load
	// balancing. maxTransfers is the limit for other reasons.
	maxLoadTransfers = 8
	maxTransfers     = 64
	// leaderTolerance is the fraction by which a node may exceed its fair share of leaders.
	leaderTolerance = 0.1
	// minLeaderSpeed is the speed up to which a node gives up its leaders.
	minLeaderSpeed = 0.55
	// idleUtilisation is the utilisation below which differences hardly count. Nothing moves
	// because of the load while all nodes are below it.
	idleUtilisation = 0.05
	// focusNodes is how many of the most loaded nodes a plan considers, and how many of the least
	// loaded.
	focusNodes = 16
	// maxCandidates is how many moves, and how many leader transfers, a plan keeps as candidates
	// for each of these nodes.
	maxCandidates = 64
	// fullDisk is the disk usage above which a node gets no replicas, and some of its replicas move
	// away.
	fullDisk = placement.NearlyFull
	// Two disks are balanced if their usage differs by diskTolerance of the mean, and if
	// minImbalanceMB can move. A replica is cold up to coldLoad of the mean load per MB. Replicas
	// below smallReplica of the used space move one after another without a pause.
	diskTolerance  = 0.15
	minImbalanceMB = 500
	coldLoad       = 0.25
	smallReplica   = 0.002
	// splitThreshold is the load above which a region should be split, as a fraction of the largest
	// node's capacity.
	splitThreshold = 0.8
	// maxExaminedRegions is about how many regions a plan examines on the nodes in plan.focus.
	maxExaminedRegions = 100_000
	// maxAlternatives is how many other moves a decision names.
	maxAlternatives = 2
)

// The weights of the objective function, and the prices of changes. A price is the minimum gain
// that justifies a change. The unit is the squared deviation of one node from the mean utilisation,
// relative to that mean: a node that is 10 % above it counts 0.01.
const (
	// historyWeight is the weight of the load history. The forecast has the remaining weight.
	historyWeight = 0.7
	// tableWeight is the weight of a table's imbalance over the nodes. It stands for the relative
	// variance of a table's load that the load history doesn't show.
	tableWeight = 0.3
	// Utilisation above overloadThreshold has an extra penalty, with the weight overloadWeight.
	overloadThreshold = 0.8
	overloadWeight    = 4
	// A move has a price for the replica and one for its data. Both are relative to an average
	// node: to move all replicas of a node costs movePrice + dataPrice, however many they are.
	movePrice = 0.0455
	dataPrice = 0.0528
	// leadPrice is the equivalent of movePrice for leader transfers.
	leadPrice = 0.026
	// transferPreference is the factor by which a move's gain must exceed the best leader
	// transfer's gain to come first. A transfer often makes the move unnecessary.
	transferPreference = 1.3
	// usedDiskPrice is the penalty for a full disk on the target of a move that isn't for load
	// balancing. It equals the cost of a load 30 % above the mean.
	usedDiskPrice = 0.1
)
