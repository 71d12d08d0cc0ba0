// Package sim tests a whole cluster in one process and in simulated time. It runs thousands of
// short random fault schedules, each derived from a seed. SEED=n replays one schedule.
//
// The seed determines the simulated machines, their disks and the kinds of faults. Some schedules
// also include membership changes.
package sim
