package main

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
)

func TestZonesAreCopiedToScheduledPodsOfTheSelector(t *testing.T) {
	for _, zone := range []string{"a", ""} {
		w := installed(t)
		w.zone = zone
		w.cfg.zoneSelector = "set=" + datanodeSet
		for _, name := range []string{"x-0", "x-datanodes-0"} {
			w.pods[name].Spec.NodeName = "machine"
		}
		w.round()
		for name, pod := range w.pods {
			got, copied := pod.Labels[corev1.LabelTopologyZone]
			if copied != (name == "x-datanodes-0") || copied && got != zone {
				t.Errorf("%s has the labels %v", name, pod.Labels)
			}
		}
	}
}

func TestAwaitZone(t *testing.T) {
	for labels, want := range map[string]time.Duration{
		"a=\"b\"\ntopology.kubernetes.io/zone=\"a\"": 0,
		"topology.kubernetes.io/zone=\"\"":           0,
		"my.topology.kubernetes.io/zone=\"a\"":       zoneTimeout,
	} {
		file := filepath.Join(t.TempDir(), "labels")
		must(t, os.WriteFile(file, []byte(labels), 0o600))
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			must(t, awaitZone(file, slog.New(slog.DiscardHandler)))
			if waited := time.Since(start); waited != want {
				t.Errorf("waited %s for %q, want %s", waited, labels, want)
			}
		})
	}
}
