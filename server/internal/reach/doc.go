// Package reach detects that clients can't reach the metasrv leader, and transfers leadership to a
// member that they can reach.
//
// Raft uses its own port, so a leader whose client port is blocked stays leader while all leases
// expire. The affected nodes keep asking the followers for the leader, and the followers report
// these nodes. The leader hands over only to a follower that more nodes can reach. Each transfer
// therefore improves reachability, so leadership doesn't flap.
//
// Datanodes outweigh frontends, because only datanodes hold leases. Other clients count only if no
// client reaches the leader.
package reach
