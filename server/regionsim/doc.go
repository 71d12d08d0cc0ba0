// Package regionsim tests in simulated time that regions stay writable and lose no writes. It runs
// schedules of faults. The faults affect datanodes and the metasrv leader, or are requests of
// operators. Restores, upgrades, a group, placement rules and the balancer are chosen at random,
// too. Each schedule is generated from a seed, and checks that
//
//   - no acknowledged write is lost, unless an operator has accepted that;
//   - an acknowledged row is deleted from its last disk only by a request or the time to live of
//     its table id, or after an accepted loss;
//   - a region that a split or a merge has made has each of its rows once, and a replaced region
//     serves nobody;
//   - each region with a complete replica on a healthy node becomes writable, even if others stay
//     dead;
//   - the health status names each region that has not been writable for two leases, or has had a
//     replica out of sync for a minute;
//   - metasrv follows placement rules, reservations and replica copy limits, except where it has
//     to break them, and the status names each violated rule and each overbooked node;
//   - column ids never repeat, dropped columns never come back, and each in-sync replica ends with
//     the schema of its table;
//   - implausible reports are dropped and counted, and no decision is based on their stats.
//
// Two in three schedules also have zones, and events of the kinds rules, reserve, wrong-reports and
// overload. These events come from their own random stream, and are numbered from 100.
// Most schedules alter tables in the same way, from 300. Half of them have tables in a shared
// store, with the events from 400. Those check that each opening finds all acknowledged writes, and
// that only a garbage collection or the purge of a dropped table deletes objects.
//
// One in eight schedules runs with TLS and roles, and changes its CA every minute.
//
// To test a new feature, add its fault types to the table named kinds.
//
// The package also has the tests of failover, leases and procedures. Each of them is a scenario, in
// which the test causes the faults itself: see runScenario.
//
// The server, its leader loops, the client library and the datanode kit are real. Heartbeats use
// gRPC over a network in memory. Two parts are models: the state machine has no log, and a datanode
// keeps and sends its logs in memory. Computation takes no simulated time, so throttled
// reads are never late here; .ci/long scale tests them with real members.
//
// A failed schedule prints its events. These environment variables select what runs:
//
//	SEED=n            one schedule
//	EVENTS=1,4,7      only these events of the schedule
//	SHRINK=1          remove the events that the failure doesn't need
//	KINDS=crash,drain only these kinds of faults
//	GO_ON=1           continue after a failed schedule
//	QUIET=1           print no events
//	FIRST=n SCHEDULES=n SECONDS_LIMIT=n  the first seed, the number of schedules, a time limit
//
// The seed doesn't determine the order of goroutines, so a rare failure may need several attempts.
//
// # Keeping a failed schedule
//
// A new kind of fault changes what each seed means, so no test names a seed. A failed schedule
// prints itself as a file: a line for each setting of the cluster, and a line "event NUMBER PAUSE
// KIND SEED" for each event. Shrink the schedule, and save it as testdata/NAME.schedule. Say what
// it tests in lines that begin with #. TestStoredSchedules replays all files, and obeys SHRINK and
// QUIET:
//
//	go test ./server/regionsim -run TestStoredSchedules/NAME
//
// An event draws its details, such as its node and its duration, from its own seed. So if a kind of
// fault needs another random number, draw that number last.
package regionsim
