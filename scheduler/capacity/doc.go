// Package capacity recommends adding, removing or replacing datanodes. It sends this advice to the
// platform: the system that runs the datanodes, such as Kubernetes.
//
// Decide is a pure function from the datanodes' load history and forecast to advice. Loop runs on
// the metasrv leader. It records the advice as decisions of package scheduler/decision, and sends
// ADMITTED decisions to the platform as signed CloudEvents. ApplyProgressReport applies the
// platform's progress reports to a decision. Loop.Confirm revalidates a decision before the
// platform executes it. TargetCountsOf returns the target number of datanodes for autoscalers.
package capacity
