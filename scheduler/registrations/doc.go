// Package registrations contains the background loops that maintain node registrations.
//
// Some processes choose a new id at each start, and leave a stale registration behind.
// UnregisterStaleNodes unregisters nodes after a long time without heartbeats, unless they host
// replicas.
//
// A datanode may restart at a new address. AnnounceAddressChanges propagates the address to the
// replicas of its regions.
package registrations
