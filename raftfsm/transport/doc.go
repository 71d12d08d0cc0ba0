// Package transport carries raft RPCs between members, and works around bugs in hashicorp/raft
// v1.7.3.
//
// The sender corrects each request. It also throttles replication to members that are down, slow or
// new, so that they don't disturb the cluster. The receiver validates each request before passing
// it to raft, because the sender may run an earlier build.
//
// The package learns about leadership and membership through callbacks.
package transport
