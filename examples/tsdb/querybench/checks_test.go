package main

import (
	"math"
	"testing"
	"time"
)

func TestCheckAnswer(t *testing.T) {
	want := []point{{"a", "0", 50}}
	if err := checkAnswer([]point{{"a", "0", math.Nextafter(50, 51)}}, want); err != nil {
		t.Error(err)
	}
	for _, wrong := range [][]point{nil, {want[0], want[0]}, {{"b", "0", 50}}, {{"a", "1", 50}}, {{"a", "0", 50.000001}}, {{"a", "0", math.NaN()}}} {
		if checkAnswer(wrong, want) == nil {
			t.Errorf("%v passes for %v", wrong, want)
		}
	}
}

func TestCheckTargets(t *testing.T) {
	for on, met := range map[usage]bool{{300, 29, 110}: true, {301, 29, 110}: false, {300, 30, 110}: false, {300, 29, 111}: false} {
		if err := checkTargets(result{mariadb: usage{cpu: 100}, on: on}, result{on: usage{received: 100}}); (err == nil) != met {
			t.Errorf("%+v: %v", on, err)
		}
	}
}

func TestCheckLatestTargets(t *testing.T) {
	for cpu, met := range map[[2]time.Duration]bool{{30, 20}: true, {31, 31}: false, {30, 19}: false} {
		if err := checkLatestTargets(result{mariadb: usage{cpu: 3}, on: usage{cpu: cpu[0]}}, result{on: usage{cpu: cpu[1]}}); (err == nil) != met {
			t.Errorf("%v: %v", cpu, err)
		}
	}
}
