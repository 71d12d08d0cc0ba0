// Package model checks a Promela model of a region's replication with spin. See README.md.
package model
