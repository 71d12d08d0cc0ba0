// Package control represents one term of a member as the metasrv leader. It has the data that the
// loops of the term share, the settings in force, and the reasons to halt.
//
// A loop collects data, decides, and then acts in one place, Term.Propose. The packages beside this
// one have the loops, and package server starts them.
package control
