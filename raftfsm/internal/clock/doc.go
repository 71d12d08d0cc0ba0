// Package clock reads two clocks that package time lacks: the time for which the machine was
// suspended, and the processor time of a thread.
package clock
