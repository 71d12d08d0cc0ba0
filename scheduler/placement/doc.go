// Package placement says whether a datanode may get or lead a replica. New tables, drains, repairs
// and failover ask Cluster.Check. So does each decision of a policy when it begins.
//
// The package knows placement rules, failure domains, disks, reservations and drains. It refuses to
// choose among the nodes that are allowed, and knows neither the state nor a clock.
package placement
