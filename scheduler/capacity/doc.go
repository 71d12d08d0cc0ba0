// Package capacity advises the platform that runs the datanodes to add, remove or replace one.
//
// Decide is pure: it gets the load history and the expected load of the datanodes, and returns
// advice. Loop runs on the metasrv leader. It records the advice as decisions of package
// scheduler/decision, and sends those that are ADMITTED to the platform, as signed CloudEvents.
// Report changes a decision by what the platform reports about it, and Loop.Confirm checks the
// advice again before the platform begins. Count returns the wanted number of datanodes, for
// autoscalers.
package capacity
