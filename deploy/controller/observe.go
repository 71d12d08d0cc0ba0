package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// leaderTimeout limits the wait for a metasrv leader, because some steps need none.
const leaderTimeout = 4 * time.Second

func (c *controller) observeKubernetes(ctx context.Context) (*snapshot, error) {
	o := &snapshot{cfg: c.cfg, now: c.now(), started: c.started, failures: c.failures, members: &set{key: membersKey, wanted: c.cfg.members}}
	if err := c.kube.get(ctx, configMaps, c.cfg.name+"-status", &o.status); err != nil {
		return nil, err
	}
	if err := c.readSet(ctx, c.cfg.name, o.members); err != nil || !c.cfg.hasDatanodes {
		return o, err
	}
	o.datanodes = &set{key: datanodesKey, wanted: c.cfg.datanodes}
	if err := c.readSet(ctx, c.cfg.name+"-datanodes", o.datanodes); err != nil {
		return nil, err
	}
	if c.cfg.followsAdvice() {
		o.datanodes.wanted = o.datanodes.number(advisedKey, max(c.cfg.datanodes, min(o.datanodes.lastSize(), c.cfg.maxDatanodes)))
	}
	return o, nil
}

func (c *controller) readSet(ctx context.Context, name string, s *set) error {
	if err := c.kube.get(ctx, statefulSets, name, &s.StatefulSet); err != nil {
		return err
	}
	s.extend(s.replicas())
	selector := metav1.FormatLabelSelector(s.Spec.Selector)
	var podList corev1.PodList
	if err := c.kube.list(ctx, pods, selector, &podList); err != nil {
		return err
	}
	for _, pod := range podList.Items {
		if p := s.ensureSlot(pod.Name); p != nil {
			p.pod = &pod
		}
	}
	var claimList corev1.PersistentVolumeClaimList
	if err := c.kube.list(ctx, claims, selector, &claimList); err != nil {
		return err
	}
	for _, claim := range claimList.Items {
		if p := s.ensureSlot(strings.TrimPrefix(claim.Name, "data-")); p != nil {
			p.claim = &claim
		}
	}
	for _, p := range s.active() {
		p.hasOldVolumeSize = s.needsRestartForVolume(p, c.now())
	}
	return nil
}

// observeMetasrv sets either o.cluster or o.unavailable.
func (o *snapshot) observeMetasrv(ctx context.Context, api metasrvClient) error {
	o.unavailable = "no metasrv leader responds to the controller"
	list, err := listMembersAtLeader(ctx, api)
	if err != nil || list.GetHeader().GetClusterId() == 0 {
		return err
	}
	o.clusterID = strconv.FormatUint(list.Header.ClusterId, 10)
	switch recorded := o.status.Data[clusterIDKey]; {
	case recorded == "":
		o.unavailable = "the id of the cluster is not recorded yet"
		return nil
	case recorded != o.clusterID:
		o.unavailable = fmt.Sprintf("cluster %s responds, but the ConfigMap %s expects cluster %s", o.clusterID, o.status.Name, recorded)
		return nil
	}
	o.unavailable = "a request to metasrv has failed (see the log of the controller)"
	settings, err := api.GetConfig(ctx, &metasrvpb.GetConfigRequest{})
	if err != nil {
		return err
	}
	c := &cluster{members: list.Members, configurationIndex: list.ConfigurationIndex, config: settings.Config}
	if err := c.readAdvice(ctx, api); err != nil {
		return err
	}
	if o.datanodes != nil {
		if err := c.readNodes(ctx, api, o.datanodes); err != nil {
			return err
		}
	}
	o.attach(c)
	return nil
}

// listMembersAtLeader asks the metasrv leader, because a follower doesn't know who is silent.
func listMembersAtLeader(ctx context.Context, api metasrvClient) (*metasrvpb.ListMembersResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	// Followers redirect this call, so the client learns the leader.
	leader, err := api.Sessions(ctx, &metasrvpb.SessionsRequest{})
	if err != nil {
		return nil, err
	}
	list, err := api.ListMembers(ctx, &metasrvpb.ListMembersRequest{})
	if err == nil && list.GetHeader().GetMember() != leader.GetHeader().GetMember() {
		return nil, errors.New("the metasrv leader has changed")
	}
	return list, err
}

// attach assigns the members and nodes of c to their slots.
func (o *snapshot) attach(c *cluster) {
	o.cluster, o.unavailable = c, ""
	if s := o.datanodes; s != nil && s.wanted < o.cfg.maxDatanodes && c.replacing() != 0 {
		s.wanted, s.extra = s.wanted+1, 1
	}
	for _, m := range c.members {
		if p := o.members.ensureSlot(shortHost(m.RaftAddr)); p != nil {
			p.members = append(p.members, m)
		}
	}
	strays := false
	for _, n := range c.nodes {
		name := cmp.Or(label(n, metasrv.NodeNameLabel), o.datanodes.Name+"-"+label(n, ordinalLabel))
		if isAnonymous(n) {
			name = shortHost(n.Peer.Addr)
		}
		if p := o.datanodes.ensureSlot(name); p != nil {
			p.nodes = append(p.nodes, n)
		} else if isLive(n) && isAnonymous(n) {
			strays = true
		}
	}
	c.hidesPods = strays && !o.datanodes.hasOneUnheardPod()
}

// hasOneUnheardPod reports whether metasrv hears from all pods but one, and from at least one. So
// the labels work, unless the revision of that pod has lost them.
func (s *set) hasOneUnheardPod() bool {
	unheard := slices.DeleteFunc(slices.Clone(s.active()), (*slot).isHeard)
	return len(unheard) == 1 && s.replicas() > 1
}

// shortHost returns the first label of the host in addr. In a pod's DNS name, it is the pod's name.
func shortHost(addr string) string {
	host, _, _ := strings.Cut(addr, ":")
	name, _, _ := strings.Cut(host, ".")
	return name
}

func (c *cluster) readNodes(ctx context.Context, api metasrvClient, s *set) error {
	list, err := api.ListNodes(ctx, &metasrvpb.ListNodesRequest{Role: metasrvpb.NodeRole_NODE_ROLE_DATANODE})
	c.nodes = list.GetNodes()
	if err != nil || s.replicas() <= s.wanted && c.replacing() == 0 && !slices.ContainsFunc(s.slots, (*slot).losesClaim) {
		return err
	}
	for _, n := range c.nodes {
		if n.Drain == draining {
			list, err := api.ListProcedures(ctx, &metasrvpb.ListProceduresRequest{NodeId: n.Peer.Id})
			if err != nil {
				return err
			}
			c.procedures = append(c.procedures, list.Procedures...)
		}
	}
	status, err := api.Status(ctx, &metasrvpb.StatusRequest{})
	c.quarantined = status.GetQuarantined()
	return err
}

func (c *cluster) readAdvice(ctx context.Context, api metasrvClient) error {
	scheduler, err := api.GetScheduler(ctx, &metasrvpb.GetSchedulerRequest{})
	if err != nil {
		return err
	}
	c.scheduler = scheduler.Settings
	for _, p := range scheduler.Policies {
		if p.Policy == capacityPolicy {
			c.capacity = p
		}
	}
	if c.capacity.GetProposed()+c.capacity.GetAdmitted()+c.capacity.GetRunning() == 0 {
		return nil
	}
	for _, state := range []metasrvpb.DecisionState{proposed, admitted, running} {
		list, err := api.ListDecisions(ctx, &metasrvpb.ListDecisionsRequest{Policy: capacityPolicy, State: state})
		if err != nil {
			return err
		}
		c.advice = append(c.advice, list.Decisions...)
	}
	slices.SortFunc(c.advice, func(a, b *metasrvpb.Decision) int { return cmp.Compare(a.DecisionId, b.DecisionId) })
	return nil
}
