package main

import (
	"fmt"
	"slices"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// replacing returns the node of the accepted advice to replace one, or 0.
func (c *cluster) replacing() uint64 {
	for _, d := range c.advice {
		if d.Kind == kindReplace && isAccepted(d) {
			return d.FromNodeId
		}
	}
	return 0
}

// followReplace drains the node of d, and marks its claim. From then on, cleanUpNodes goes on, even
// if the decision ends.
func (o *snapshot) followReplace(d *metasrvpb.Decision) step {
	s := o.datanodes
	p, n := s.findNode(d.FromNodeId)
	lacksNewNode := func(q *slot) bool { return q.isReplaced() || q.ordinal < s.wanted-s.extra && !q.isRegistered() }
	switch {
	case isAccepted(d) && (p == nil && slices.ContainsFunc(s.slots, lacksNewNode) || p != nil && p.isReplaced()):
		return step{}
	case isAccepted(d) && p == nil:
		return finish(d)
	case p == nil || p.claim == nil || len(p.nodes) > 1 || p.ordinal >= s.target():
		return refuse(d, fmt.Sprintf("node %d has no pod and claim of its own in the StatefulSet %s", d.FromNodeId, s.Name))
	case keepsVolume(n):
		return refuse(d, describeNode(p, n)+" has a fixed id or is in a group; docs/platform.md has the manual steps")
	case isDown(n) && n.Stat == nil:
		return refuse(d, describeNode(p, n)+" has not told this metasrv leader what its volume has; docs/platform.md has the manual steps")
	case !isAccepted(d):
		return o.accept(d)
	}
	if next := o.vacate(p, n); next.text != "" {
		return next
	}
	return annotate("replacing the claim "+p.claim.Name, claims, p.claim, changes{replacedKey: new("true")})
}
