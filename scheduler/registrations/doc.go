// Package registrations has the loops that follow the registrations of nodes.
//
// Some processes choose a new id at each start, and so leave a registration behind each time.
// Forget removes them when they have been silent for long. It keeps nodes with replicas.
//
// A datanode may return at another address. Announce passes it on to the replicas of its regions.
package registrations
