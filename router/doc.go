// Package router manages the regions of tables: replica locations, region leaders, and the routes
// that clients use. Its commands create and drop tables, and also update the table's lifecycle
// state in package catalog.
//
// The package neither chooses nodes nor contacts datanodes. PlanAborts, CompareReport and
// ReplicasToDrop return actions, which the metasrv leader executes.
//
// DESIGN.md in this directory describes the table lifecycle and its commands.
package router
