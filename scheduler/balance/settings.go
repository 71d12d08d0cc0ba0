package balance

import "github.com/metasrv/metasrv/scheduler/placement"

// Planning intervals, in seconds.
const (
	defaultPlanInterval = 600
	// hotNodePlanInterval is the planning interval while any node's utilisation is above
	// hotUtilisation.
	hotNodePlanInterval = 180
	hotUtilisation      = 0.85
	// deferredPlanInterval is the planning interval while changes wait for replica copies to
	// finish.
	deferredPlanInterval = 60
	// historyUpdateDelay is how long after the end of a planning period the load histories are
	// updated.
	historyUpdateDelay = 15
)

// The limits and thresholds of a plan.
const (
	// These are the defaults of Limits. The leader cooldown keeps a transfer from being reversed
	// within an hour.
	defaultMaxCopies      = 2
	defaultMoveCooldown   = 4 * 3600
	defaultLeaderCooldown = 3600
	// maxLeaderTransfersForLoad is the maximum number of load-balancing leader transfers per node
	// and plan. maxLeaderTransfers is the corresponding limit for transfers with any other reason.
	maxLeaderTransfersForLoad = 8
	maxLeaderTransfers        = 64
	// leaderImbalanceTolerance is the fraction by which a node may exceed its fair share of
	// leaders.
	leaderImbalanceTolerance = 0.1
	// minLeaderSpeed is the Node.Speed at or below which a node's leaders are transferred away.
	minLeaderSpeed = 0.55
	// idleUtilisation is the utilisation below which a node counts as idle. Load balancing is off
	// while all nodes are idle.
	idleUtilisation = 0.05
	// hotAndColdNodeLimit is how many of the most loaded nodes, and how many of the least loaded
	// nodes, load balancing considers.
	hotAndColdNodeLimit = 16
	// maxCandidates is the maximum number of candidate moves per node in plan.hotAndColdNodes. The
	// same limit applies to leader transfers.
	maxCandidates = 64
	// fullDiskThreshold is the disk usage above which a node gets no replicas, and some of its
	// replicas move away.
	fullDiskThreshold = placement.DiskNearlyFullRatio
	// Disk balancing starts when the usage of two disks differs by more than diskImbalanceTolerance
	// times the mean, and at least minImbalanceMB can move.
	//
	// A replica is cold if its load per MB is at most coldLoadRatio times the mean.
	//
	// A replica is small if it takes less than smallReplicaFraction of its node's used space.
	// Moving a small replica achieves little, so the next plan runs early.
	diskImbalanceTolerance = 0.15
	minImbalanceMB         = 500
	coldLoadRatio          = 0.25
	smallReplicaFraction   = 0.002
	// splitThreshold is the load above which a region should be split, as a fraction of the largest
	// node's capacity.
	splitThreshold = 0.8
	// maxExaminedRegions is the approximate maximum number of regions that load balancing examines
	// per plan. Beyond it, regions are sampled.
	maxExaminedRegions = 100_000
	// maxAlternatives is the maximum number of rejected moves recorded in a decision.
	maxAlternatives = 2
)

// The weights of the objective function, and the prices of changes. A price is the minimum gain
// that justifies a change. Gains and prices are squared relative deviations from the mean
// utilisation: one node 10% above the mean contributes 0.01.
const (
	// historyWeight is the weight of the load history. The forecast has the remaining weight.
	historyWeight = 0.7
	// tableSpreadWeight is the weight of the penalty for spreading a table unevenly. Its value
	// estimates the unpredictable part of a table's load, as a relative variance.
	tableSpreadWeight = 0.3
	// Utilisation above overloadThreshold has an extra penalty, with the weight overloadWeight.
	overloadThreshold = 0.8
	overloadWeight    = 4
	// movePrice and moveSizePrice are the fixed and the size-dependent part of a move's price. They
	// are normalised so that moving all replicas of an average node costs movePrice +
	// moveSizePrice.
	movePrice     = 0.0455
	moveSizePrice = 0.0528
	// leaderTransferPrice is the equivalent of movePrice for leader transfers.
	leaderTransferPrice = 0.026
	// leaderTransferBias favours leader transfers, because they often make a move unnecessary. A
	// move is chosen only if it gains at least this many times as much as the best transfer.
	leaderTransferBias = 1.3
	// diskUsagePenalty is the cost added to a corrective move per unit of the target's disk usage,
	// so that emptier disks are preferred. A full disk costs as much as a load 30% above the mean.
	diskUsagePenalty = 0.1
)
