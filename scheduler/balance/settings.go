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
	// CooldownsUntilSettled is the number of move cooldowns, by default a day, in which another
	// move of a region has a higher price, and in which Region.Left applies.
	CooldownsUntilSettled = 6
	// overloadCooldownDivisor shortens the move cooldown on a node that stays overloaded.
	overloadCooldownDivisor = 4
	// maxLeaderTransfersForLoad is the maximum number of load-balancing leader transfers per node
	// and plan. maxLeaderTransfers is the corresponding limit for transfers with any other reason.
	maxLeaderTransfersForLoad = 8
	maxLeaderTransfers        = 64
	// leaderImbalanceTolerance is the fraction by which a node may exceed its fair share of
	// leaders.
	leaderImbalanceTolerance = 0.1
	// minLeaderSpeed is the Node.Speed at or below which a node's leaders are transferred away.
	minLeaderSpeed = 0.55
	// idleUtilisation is the peak utilisation below which a node counts as idle. No load is
	// balanced between idle nodes.
	idleUtilisation = 0.1
	// overloadThreshold is the utilisation up to which optional corrections may fill a node.
	overloadThreshold = 0.8
	// These are objective.largeBurst and objective.largeSwing, as fractions of the mean capacity.
	largeBurstFraction, largeSwingFraction = 0.5, 0.3
	// hotAndColdNodeLimit is how many of the most loaded nodes, and how many of the least loaded
	// nodes, load balancing considers.
	hotAndColdNodeLimit = 16
	// minNodesPerClass is the least share of hotAndColdNodeLimit that a class of nodes gets.
	minNodesPerClass = 4
	// maxFocusNodes limits the nodes of all classes together. The time of a plan grows with its
	// cube.
	maxFocusNodes = 128
	// Zones or racks divide the nodes into classes if there are at most maxCoarseDomains of them.
	maxCoarseDomains = 8
	// maxCandidates is the maximum number of candidate moves per node in plan.hotAndColdNodes. The
	// same limit applies to leader transfers.
	maxCandidates = 64
	// fullDiskThreshold is the disk usage above which a node gets no replicas, and some of its
	// replicas move away.
	fullDiskThreshold = placement.DiskNearlyFullRatio
	// Disk balancing starts when the usage of two disks differs by more than diskImbalanceTolerance
	// times the mean and by minDiskGap, and at least minImbalanceMB can move.
	//
	// A replica is cold if its load per MB is at most coldLoadRatio times the mean.
	//
	// A replica is small if it takes less than smallReplicaFraction of its node's used space.
	// Moving a small replica achieves little, so the next plan runs early.
	diskImbalanceTolerance = 0.15
	minDiskGap             = 0.03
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
	// forecastWeight is the weight of the forecast. The load history has the remaining weight.
	forecastWeight = 0.2
	// burstWeight is the weight of burstPoint.
	burstWeight = 0.01
	// Deviations are relative to at least lowUtilisation, so that they matter less in a quiet
	// cluster.
	lowUtilisation = 0.25
	// negligibleUtilisation keeps divisors above zero.
	negligibleUtilisation = 0.001
	// tableSpreadWeight is the weight of the penalty for spreading a table unevenly. Its value
	// estimates the unpredictable part of a table's load, as a relative variance.
	tableSpreadWeight = 0.2
	// Utilisation above penaltyThreshold has an extra penalty, with the weight overloadWeight.
	penaltyThreshold = 0.7
	overloadWeight   = 4
	// movePrice and moveSizePrice are the fixed and the size-dependent part of a move's price. They
	// are normalised so that moving all replicas of an average node costs movePrice +
	// moveSizePrice.
	movePrice     = 0.046
	moveSizePrice = 0.035
	// repeatFactor multiplies the price of a region that has moved recently.
	repeatFactor = 3
	// leaderTransferPrice is the equivalent of movePrice for leader transfers.
	leaderTransferPrice = 0.022
	// leaderTransferBias favours leader transfers, because they often make a move unnecessary. A
	// move is chosen only if it gains at least this many times as much as the best transfer.
	leaderTransferBias = 1.1
	// diskUsagePenalty is the cost added to a corrective move per unit of the target's disk usage,
	// so that emptier disks are preferred. A full disk costs as much as a load 30% above the mean.
	diskUsagePenalty = 0.1
)
