// Package reach finds out whether clients reach the metasrv leader, and transfers the leadership if
// they don't.
//
// Raft works through its own port. So the metasrv leader keeps leading while a firewall drops the
// packets for its client port, and all leases end. The nodes then keep asking the followers for the
// leader, and the followers report that. The leader hands over to a follower that more nodes reach
// than reach the leader. Datanodes count before frontends, because only they have leases. Each such
// step reaches more nodes, so the leadership doesn't bounce. Other clients count only if nobody
// reaches the leader.
package reach
