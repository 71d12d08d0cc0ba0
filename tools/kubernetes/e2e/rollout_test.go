package e2e_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// missingImage can't be pulled, because the domain .invalid never exists.
const missingImage = "registry.invalid/missing"

func rollOut(t *testing.T, r *release) {
	stateful, frontends := r.uids(t, "pods", selector("members,datanodes")), r.uids(t, "pods", selector("frontends"))
	r.upgrade(t, "members.settings.log-entries=90000,datanodes.podAnnotations.rollout=second,frontends.podAnnotations.rollout=second")
	if err := r.checkReplaced(t, append(stateful, frontends...)); err != nil {
		t.Fatal(err)
	}
	r.wantSize(t, 3, 3)
}

func eviction(pod string) string {
	return fmt.Sprintf(`{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": %q}}`, pod)
}

func (r *release) evictionPath(pod string) string {
	return "/api/v1/namespaces/" + r.namespace + "/pods/" + pod + "/eviction"
}

func (r *release) evict(pod string) error {
	_, err := r.pipeToKubectl(eviction(pod), "create", "--raw", r.evictionPath(pod), "-f", "-")
	return err
}

// rollOutBesideBrokenPods breaks the first pod of each StatefulSet in a rollout. The rollout and
// evictions must wait, until the broken pod itself is evicted.
func rollOutBesideBrokenPods(t *testing.T, r *release) {
	sets := []struct{ name, component string }{{"metasrv", "members"}, {"metasrv-datanodes", "datanodes"}}
	r.kubectl(t, "scale", "deployment/metasrv-controller", "--replicas=0")
	r.kubectl(t, "delete", "pods", selector("controller"))
	for _, set := range sets {
		// The controller would repair an outdated pod by replacing it.
		r.kubectl(t, "rollout", "restart", "statefulset", set.name)
		r.kubectl(t, "delete", "pod", set.name+"-0")
		r.awaitOutput(t, "Running", "get", "pod", set.name+"-0")
		r.kubectl(t, "set", "image", "pod", set.name+"-0", "*="+missingImage+":1")
		r.awaitOutput(t, "0/1", "get", "pod", set.name+"-0")
	}
	r.kubectl(t, "scale", "deployment/metasrv-controller", "--replicas=1")
	for _, set := range sets {
		broken, working := set.name+"-0", []string{"pods", set.name + "-1", set.name + "-2"}
		old := r.uids(t, working...)
		consistently(t, func() error {
			if !slices.Equal(r.uids(t, working...), old) {
				return fmt.Errorf("the rollout went on while %s was broken", broken)
			}
			return nil
		})
		t.Log(r.awaitOutput(t, broken, "get", "configmap", "metasrv-status", "-o", "jsonpath={.data."+set.component+"}"))
		t.Log(r.awaitOutput(t, broken, "get", "pod", set.name+"-1", "-o", `jsonpath={.metadata.annotations.metasrv\.io/held-because}`))
		if err := r.evict(set.name + "-1"); err == nil || !strings.Contains(err.Error(), "disruption budget") {
			t.Fatalf("the eviction of a working pod was not held: %v", err)
		}
		if err := r.evict(broken); err != nil {
			t.Fatal(err)
		}
		eventually(t, func() error { return r.checkReplaced(t, old) })
	}
}
