// Package store keeps region replicas in a data folder, one SQLite file per replica. node.json
// identifies the folder. The package does no networking and never contacts metasrv.
//
// A replica's file contains its identity, its rows, its last log position and recent write ids. In
// a replicated region it also retains recent writes for lagging followers. A write updates all of
// these in one transaction, so the file always corresponds to a single log position.
//
// Only Create creates replicas. A file that is damaged or doesn't match its name is listed with its
// error and left untouched.
package store
