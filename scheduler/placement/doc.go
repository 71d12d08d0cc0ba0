// Package placement checks whether a datanode may host a replica or lead a region. Table creation,
// drains, repairs, failover and scheduler decisions all call Cluster.Check.
//
// The checks cover placement rules, failure domains, disk space, reservations, abilities and
// drains. The package doesn't choose among the allowed nodes, and reads neither the state nor a
// clock.
package placement
