package e2e_test

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func scaleMembers(t *testing.T, r *release) {
	for _, members := range []int{5, 3, 5} {
		r.upgrade(t, fmt.Sprint("members.replicas=", members))
		r.wantSize(t, members, 3)
		if members == 5 {
			// The scale-in must then remove the metasrv leader.
			id := regexp.MustCompile(`(?m)^metasrv-4\S*`).FindString(r.metactl(t, "member", "list"))
			r.metactl(t, "member", "transfer-leader", id)
		}
	}
}

func scaleDatanodes(t *testing.T, r *release) {
	members := len(r.uids(t, "pods", selector("members")))
	for _, datanodes := range []int{5, 3, 5} {
		r.upgrade(t, fmt.Sprint("datanodes.replicas=", datanodes))
		r.wantSize(t, members, datanodes)
		if datanodes == 5 {
			r.moveRegionToLastDatanodes(t)
		}
	}
}

// moveRegionToLastDatanodes puts all replicas of a region on the fourth and the fifth datanode. So
// a scale-in without a drain would lose rows.
func (r *release) moveRegionToLastDatanodes(t *testing.T) {
	t.Helper()
	var ids []string
	for _, match := range regexp.MustCompile(`(?m)^(\d+) .*:4001`).FindAllStringSubmatch(r.metactl(t, "node", "list"), -1) {
		ids = append(ids, match[1])
	}
	targets := ids[3:] // later datanodes have higher ids
	// The first row has the region, its leader and its follower.
	row := regexp.MustCompile(`(?m)^(\d+/\d+) .*? (\d+) \(.*? (\d+) \(`).FindStringSubmatch(r.metactl(t, "region", "list", "points"))
	region, holders := row[1], row[2:]
	free := slices.DeleteFunc(slices.Clone(targets), func(id string) bool { return slices.Contains(holders, id) })
	for _, from := range holders {
		if !slices.Contains(targets, from) {
			r.metactl(t, "region", "migrate", region, "--from", from, "--to", free[0], "--wait")
			free = free[1:]
		}
	}
}

func (r *release) shortenAdviceTimes(t *testing.T) {
	t.Helper()
	r.metactl(t, "scheduler", "limits", "--add-node-ahead=1m", "--remove-node-past=1m", "--add-node-rest=10s", "--remove-node-rest=10s")
}

func autoscaling(datanodes int) string {
	return fmt.Sprintf("datanodes.autoscaling.enabled=true,datanodes.autoscaling.minReplicas=%[1]d,datanodes.autoscaling.maxReplicas=%[1]d", datanodes)
}

// adviceDone returns the number of decisions on capacity that are done. It fails while one runs.
func (r *release) adviceDone() (int, error) {
	out, err := r.tryMetactl("decision", "list", "--policy=capacity", "-o", "json")
	if strings.Contains(out, "DECISION_STATE_RUNNING") {
		return 0, fmt.Errorf("a decision still runs:\n%s", out)
	}
	return strings.Count(out, "DECISION_STATE_DONE"), err
}

func scaleByAdvice(t *testing.T, r *release) {
	r.shortenAdviceTimes(t)
	done := 0
	for _, datanodes := range []int{5, 3, 5} {
		before := done
		r.upgrade(t, autoscaling(datanodes))
		eventually(t, func() error { return r.checkSize(t, 3, datanodes) })
		eventually(t, func() (err error) {
			done, err = r.adviceDone()
			return err
		})
		if done <= before {
			t.Fatalf("there are %d datanodes, but no further decision is done", datanodes)
		}
		if datanodes == 5 {
			r.moveRegionToLastDatanodes(t)
		}
	}
}

// killControllerInEachStep lets each process of the controller take one step. It follows advice in
// both directions, changes the numbers of members and datanodes, and replaces the datanodes.
func killControllerInEachStep(t *testing.T, r *release) {
	kills := 0
	reach := func(values string, members, datanodes int, outdated []string) {
		r.beginUpgrade(t, "controller.interval=1h,"+values)
		eventually(t, func() error {
			r.awaitOutput(t, "first round done", "logs", selector("controller"))
			r.kubectl(t, "delete", "pods", selector("controller"), "--force")
			kills++
			if err := r.checkSize(t, members, datanodes); err != nil {
				return err
			}
			return cmp.Or(r.checkReplaced(t, outdated), r.checkReady(t))
		})
	}
	r.shortenAdviceTimes(t)
	reach("members.replicas=5,"+autoscaling(4), 5, 4, nil)
	reach("members.replicas=3,"+autoscaling(5), 3, 5, nil)
	reach("datanodes.autoscaling.enabled=false,datanodes.podAnnotations.rollout=killed", 3, 3, r.uids(t, "pods", selector("datanodes")))
	t.Logf("the controller was killed %d times", kills)
	r.upgrade(t, "controller.interval=2s")
}
