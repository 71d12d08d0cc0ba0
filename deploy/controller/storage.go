package main

import (
	"fmt"
	"strings"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// A revision may put the data folder outside the volume. Its datanode then starts empty, and works
// after a refill. So each claim records which storage its node had, and in which revision.

// localNode returns the live node of p if it identifies storage of its own, and otherwise nil.
func (p *slot) localNode() *metasrvpb.Node {
	if !p.exists() || p.claim == nil || len(p.nodes) != 1 {
		return nil
	}
	n := p.nodes[0]
	if !isLive(n) || n.GetInfo().GetStorageUuid() == "" || n.GetInfo().GetSharedStoreId() != 0 {
		return nil
	}
	return n
}

// hasLeftItsStorage reports whether the node of p has other storage than in an earlier revision.
func (p *slot) hasLeftItsStorage() bool {
	n := p.localNode()
	if n == nil {
		return false
	}
	revision, storage, recorded := strings.Cut(p.claim.Annotations[nodeStorageKey], " ")
	return recorded && revision != p.revision() && storage != n.Info.StorageUuid
}

func (o *snapshot) describeLeftStorage(p *slot) string {
	return fmt.Sprintf("%s doesn't use the data on its volume. Check the path of its data folder. If that is intended, run: kubectl -n %s annotate pvc %s %s-",
		describeNode(p, p.nodes[0]), o.cfg.namespace, p.claim.Name, nodeStorageKey)
}

// recordStorage returns the steps that bring the records of the claims up to date.
func (o *snapshot) recordStorage(s *set) (steps []step) {
	for _, p := range s.active() {
		n := p.localNode()
		if n == nil || !p.isReady() || p.hasLeftItsStorage() {
			continue
		}
		recorded := p.claim.Annotations[nodeStorageKey]
		current := p.revision() + " " + n.Info.StorageUuid
		// Shortly after a restart, metasrv may still describe the previous process.
		if recorded == "" || recorded != current && o.sinceTransition(p) >= unreadyGrace {
			steps = append(steps, annotate("recording the storage of the claim "+p.claim.Name, claims, p.claim, changes{nodeStorageKey: &current}))
		}
	}
	return steps
}
