// Package requests holds what the scheduler asks of datanodes through heartbeat responses: key
// samples, tasks on shared stores, and bandwidth limits.
package requests
