// Package creation chooses the nodes of new tables, and aborts table creations that are never
// committed.
//
// Loop.Plan builds the CreateTable command, using scheduler.Policy to choose the nodes. Placer
// outlives a term, and tracks the planned replicas that are not in the routes yet.
package creation
