// Package placement says whether a datanode may get or lead a replica. Every choice of a node asks
// Cluster.Check: new tables, drains, repairs, failover, and the policies of the scheduler.
//
// The package knows placement rules, failure domains, disks, reservations and drains. It refuses to
// choose among the nodes that are allowed, and knows neither the state nor a clock.
package placement
