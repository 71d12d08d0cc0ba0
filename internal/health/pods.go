package health

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/metasrv/metasrv/internal/memberid"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// podPlaceholder stands for the name of a pod in a command.
const podPlaceholder = "POD"

var (
	// podAddr matches POD.SERVICE.NAMESPACE.svc, the DNS name of a pod of a StatefulSet.
	podAddr = regexp.MustCompile(`\b([a-z0-9][a-z0-9-]*-\d+)\.[a-z0-9-]+\.([a-z0-9][a-z0-9-]*)\.svc[.:]`)
	// onMachine matches the words of an advice that don't apply to kubectl.
	onMachine = regexp.MustCompile(`,?( each| run)? on its machine`)
)

// pod locates a member in Kubernetes. It is zero for a member that runs elsewhere.
type pod struct{ name, namespace string }

// findPod returns the first pod whose address is in text.
func findPod(text string) pod {
	if m := podAddr.FindStringSubmatch(text); m != nil {
		return pod{m[1], m[2]}
	}
	return pod{}
}

// Pods says which members run in Kubernetes. The zero value knows no member.
type Pods struct {
	byMember map[string]pod
	// namespace is the namespace of the first pod.
	namespace string
	// inChart is true if the Helm chart runs the pods.
	inChart bool
}

// PodsOf recognizes pods by the addresses of the members. So it also works for a member that is
// down, and for a caller outside of Kubernetes.
func PodsOf(members []*metasrvpb.Member) Pods {
	pods := Pods{byMember: map[string]pod{}}
	for _, m := range members {
		pods.inChart = pods.inChart || memberid.IsChartAddr(m.GetRaftAddr())
		if found := cmp.Or(findPod(m.GetRaftAddr()), findPod(m.GetGrpcAddr())); found.name != "" || m.GetGrpcAddr() != "" {
			pods.byMember[m.GetId()], pods.namespace = found, cmp.Or(pods.namespace, found.namespace)
		}
	}
	return pods
}

// Adapt returns the problems with kubectl commands in place of systemctl, where they concern pods.
func (pods Pods) Adapt(problems []Problem) (adapted []Problem) {
	for _, p := range problems {
		if target := pods.targetOf(p); target.namespace != "" {
			p = p.inPod(target, pods.inChart)
		}
		adapted = append(adapted, p)
	}
	return adapted
}

// targetOf returns the pod to which the steps of p apply. Its name is empty unless there is exactly
// one such pod.
func (pods Pods) targetOf(p Problem) pod {
	unnamed := pod{namespace: cmp.Or(pods.namespace, findPod(p.description).namespace)}
	members := slices.DeleteFunc(slices.Clone(p.subjects), func(s subject) bool { return s.kind != subjectMember })
	// The steps of these two kinds apply to other members than their subject.
	if len(members) != 1 || p.kind == KindPeerTLS || p.kind == kindBootstrapPending {
		return unnamed
	}
	if target, known := pods.byMember[members[0].id]; known {
		return target
	}
	return unnamed
}

func (p Problem) inPod(target pod, inChart bool) Problem {
	var steps []step
	for _, s := range p.steps {
		adapted := s.inPod(target)
		if inChart {
			adapted = adapted.inChart(p.kind, target.namespace)
		}
		if s.command == p.command {
			p.command = adapted.command
		}
		if steps = append(steps, adapted); s.command == cmdMoveDataDir {
			break // the next step only completes the move
		}
	}
	if !slices.Equal(steps, p.steps) {
		p.steps, p.text = steps, ""
	}
	return p
}

func (s step) inPod(target pod) step {
	kubectl, name := "kubectl -n "+target.namespace, cmp.Or(target.name, podPlaceholder)
	advice := onMachine.ReplaceAllString(s.advice, "")
	switch s.command {
	case cmdStartMember:
		if target.name == "" {
			return step{advice + ". See which pods don't run", kubectl + " get pods"}
		}
		return step{advice + ". See what keeps its pod from running", kubectl + " describe pod " + name}
	case cmdRestartMember, cmdReloadMember:
		return step{advice, kubectl + " delete pod " + name}
	case cmdStopMember, cmdDisableMember:
		return step{advice + " (a deleted pod comes back, so scale down or uninstall its owner)", kubectl + " describe pod " + name}
	case cmdMoveDataDir:
		return step{"If no space can be made, request more storage for its volume", kubectl + " edit pvc data-" + name}
	}
	return s
}

// inChart replaces a command for a stopped member, in a problem of the given kind.
func (s step) inChart(kind, namespace string) step {
	helm := "helm -n " + namespace
	switch cluster, rebuilds := strings.CutPrefix(s.command, cmdRebuildPrefix); {
	case strings.HasPrefix(s.command, cmdRecover):
		advice := "If the volumes of a majority are lost, stop all members, and run in a pod that has data"
		if kind == KindLostEntries { // its advice names the member, and the writes that are lost
			advice = strings.Replace(s.advice, "on its machine", "in its pod", 1)
		}
		return step{advice + " (the Helm value members.paused stops them)", "kubectl -n " + namespace + " exec -it " + podPlaceholder + " -- " + cmdRecover}
	case kind != KindForeignDatanodes:
	case s.command == cmdRestore: // an upgrade can't restore, because the controller has recorded the new cluster
		return step{
			"This cluster has no tables. If the members of the other cluster have lost their volumes, uninstall the release, which keeps all volumes",
			helm + " get values RELEASE -o yaml > saved.yaml && " + helm + " uninstall RELEASE",
		}
	case rebuilds:
		return step{
			"Then delete only the claims of the members, and install from the LOCATION of the backups, or from the word datanodes",
			"kubectl -n " + namespace + " delete pvc -l app.kubernetes.io/instance=RELEASE,app.kubernetes.io/component=members && " +
				helm + " install RELEASE CHART -f saved.yaml --set-string restore.clusterID=" + cluster + ",restore.from=LOCATION",
		}
	}
	return s
}
