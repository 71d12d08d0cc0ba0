package e2e_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
)

// beginBadRelease applies values that break the pods of a component. It checks that the rollout
// stops after one pod, with a status that contains want, and returns the other pods.
func (r *release) beginBadRelease(t *testing.T, component, values, want string) (spared []string) {
	t.Helper()
	before := r.uids(t, "pods", selector(component))
	r.beginUpgrade(t, values)
	t.Log(r.awaitOutput(t, want, "get", "configmap", "metasrv-status", "-o", "jsonpath={.data."+component+"}"))
	consistently(t, func() error {
		spared = slices.DeleteFunc(r.uids(t, "pods", selector(component)), func(uid string) bool { return !slices.Contains(before, uid) })
		if len(spared) != len(before)-1 {
			return errors.New("the bad release has not stopped at one pod")
		}
		if strings.Contains(r.kubectl(t, "get", "pods", selector("controller")), "1/1") {
			return errors.New("the controller is ready, so helm --wait would succeed")
		}
		return nil
	})
	return spared
}

// endBadRelease rolls back, and checks that the spared pods still exist.
func (r *release) endBadRelease(t *testing.T, spared []string) {
	t.Helper()
	r.rollBack(t)
	if err := r.checkReady(t); err != nil {
		t.Errorf("helm --wait has returned too early: %v", err)
	}
	now := r.uids(t, "pods")
	if slices.ContainsFunc(spared, func(uid string) bool { return !slices.Contains(now, uid) }) {
		t.Error("the rollback has replaced a working pod")
	}
}

func rollOutBadImage(t *testing.T, r *release) {
	r.endBadRelease(t, r.beginBadRelease(t, "datanodes", "datanodes.image.repository="+missingImage, "ImagePull"))
}

// rollOutWrongAddress gives a datanode whose probe passes, as in an outage of metasrv.
func rollOutWrongAddress(t *testing.T, r *release) {
	spared := r.beginBadRelease(t, "datanodes", "datanodes.args={--metasrv=mistyped:3002}", "is ready, but metasrv gets no heartbeats")
	if status, _ := r.tryMetactl("status"); !strings.Contains(status, "metasrv-datanodes-2") {
		t.Errorf("metactl status doesn't name the pod:\n%s", status)
	}
	if err := r.evict("metasrv-datanodes-1"); err == nil {
		t.Fatal("a working pod was evicted")
	}
	r.awaitOutput(t, "metasrv-datanodes-2", "get", "pods", "--selector=metasrv.io/out-of-service")
	if _, err := r.pipeToKubectl(eviction("metasrv-datanodes-2"), "create", "--raw", r.evictionPath("metasrv-datanodes-2")+"?dryRun=All", "-f", "-"); err != nil {
		t.Errorf("the pod that does no work can't be evicted: %v", err)
	}
	r.awaitOutput(t, "restarting pod metasrv-datanodes-2", "events", "--for", "statefulset/metasrv-datanodes")
	controller := r.kubectl(t, "get", "pods", selector("controller"), "-o", "jsonpath={.items[0].metadata.name}")
	r.awaitOutput(t, `metasrv_controller_pods{set="datanodes",state="outdated"} 2`,
		"get", "--raw", "/api/v1/namespaces/"+r.namespace+"/pods/"+controller+":8080/proxy/metrics")
	r.endBadRelease(t, spared)
	r.awaitOutput(t, "replacing the outdated pod metasrv-datanodes-2", "events", "--for", "statefulset/metasrv-datanodes")
}

// rollOutWrongFolder gives a datanode that is refilled, and then works outside its volume.
func rollOutWrongFolder(t *testing.T, r *release) {
	r.endBadRelease(t, r.beginBadRelease(t, "datanodes", "datanodes.args={--data-dir=/tmp/data}", "doesn't use the data on its volume"))
}

// rollOutWrongPort gives a member that votes and is ready, but serves no client.
func rollOutWrongPort(t *testing.T, r *release) {
	r.endBadRelease(t, r.beginBadRelease(t, "members", "members.settings.grpc-addr=0.0.0.0:3012", "is ready, but its member doesn't respond"))
}

const badSetting = "members.settings.election-timeout=banana"

func restartBesideBadSetting(t *testing.T, r *release) {
	spared := r.beginBadRelease(t, "members", badSetting, "is broken")
	r.restartWorkingMember(t)
	r.endBadRelease(t, spared)
}

// restartWorkingMember restarts the container of a ready member, and waits until it is ready again.
func (r *release) restartWorkingMember(t *testing.T) {
	t.Helper()
	pod := strings.Fields(r.awaitOutput(t, "1/1", "get", "pods", selector("members")))[0]
	r.kubectl(t, "debug", pod, "--image", *image, "--target", "member", "--profile", "restricted", "--", "writer", "-stop-container")
	r.awaitOutput(t, "1 true", "get", "pod", pod, "-o", "jsonpath={.status.containerStatuses[0]['restartCount','ready']}")
	r.awaitOutput(t, "points", "exec", pod, "--container", "member", "--", "metactl", "table", "list")
}

// upgradeFromRelease first tries a bad setting, because the released pods read a ConfigMap.
func upgradeFromRelease(t *testing.T, r *release) {
	if r.chart == currentChart {
		t.Log("no released chart is named")
		return
	}
	old := r.uids(t, "pods", selector("members,datanodes,frontends,controller"))
	r.chart = currentChart
	r.image = *image
	images := r.imageValues("image", "example.image")
	r.beginBadRelease(t, "members", images+","+badSetting, "is broken")
	r.restartWorkingMember(t)
	r.report(t) // writes may have waited for the election
	r.upgrade(t, "members.settings.election-timeout=300ms")
	if err := r.checkReplaced(t, old); err != nil {
		t.Fatal(err)
	}
	r.wantSize(t, 3, 3)
}
