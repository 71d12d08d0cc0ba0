// Package shared builds datanodes whose regions are in a shared store, such as an S3 bucket. A
// region has one owner, and any datanode of the store can take it over in a higher epoch.
//
// A Node talks to metasrv, and tells an Engine which regions to open and close. The Engine must
// fence earlier owners with the epoch: a lease can't stop a request that is already on its way.
// Package replicated has such an engine for state machines.
//
// Without a Store, a Node shards a service that keeps its data elsewhere, or has none.
// docs/sharding-a-service.md shows one. DESIGN.md has the reasons for the design.
package shared
