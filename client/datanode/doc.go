// Package datanode implements everything in a datanode that is not storage: registration, reports,
// instructions, roles and epochs, leases, the in-sync set, catching up, and the orderly stop.
// Regions keep serving while metasrv is down.
//
// Choose the level that fits what you have:
//
//   - A state machine, with "apply this entry" and "snapshot": use package replicated, which adds
//     the log, the replication and a gRPC server.
//   - A log that you can send to a peer: implement [Replica], call [Open], and wrap requests in
//     [Node.Write], [Node.Read] and [Node.Follow].
//   - A store with its own files for roles and epochs: implement [Store], and run a [Manager] with
//     an [Agent].
//
// Package client/frontend has the other side. docs/building-a-database.md is the guide.
package datanode
